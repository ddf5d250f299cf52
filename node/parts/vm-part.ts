/** Defines how a feature plugs into the VMs of this host. `Guests` (guests.ts) lists the parts, and asks each of them. */
import type { VmId } from '../../protocols/ids.ts'
import type { Reference } from '../features/images/store/references.ts'
import type { VmMarks } from '../vm/vm-marks.ts'

/** The always-loaded part of a feature. Its methods are called often, so they read memory and change nothing. */
export type VmPart = {
  /**
   * Returns the feature's marks for a VM of this host.
   *
   * @param earlier The marks of the parts before this one in the list. A returned mark replaces the earlier one.
   */
  marksOf?(vm: VmId, earlier: VmMarks): VmMarks
  /** Returns the images that the feature needs on this host, which must not be pruned. */
  references?(): Reference[]
}
