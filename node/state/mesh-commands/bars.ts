/** The command by which the mesh remembers that a VM is barred from starting (node/state/bars.ts). */
import { SAFE_DEFAULTS } from '../../../protocols/features.ts'
import { vmId } from '../../../protocols/ids.ts'
import { ok } from '../../../protocols/outcome.ts'
import { optional } from '../../../protocols/shape.ts'
import { hasRoomForBar } from '../bars.ts'
import { meshRow } from '../commands.ts'
import { barText } from '../mesh.ts'
import { HOME } from '../access/proposers.ts'

export const BARS = {
  /** Records why a VM is barred from starting, or without `why` that its bar was lifted. The record outlasts the VM. */
  'vm-bar': meshRow({ vm: vmId, why: optional(barText) })({
    level: SAFE_DEFAULTS,
    by: HOME,
    // A recovery applies an uncommitted entry of this kind, because the VM may have been deleted since.
    uncommitted: 'applied',
    apply(state, { vm, why }) {
      if (why === undefined) delete state.bars?.[vm]
      else if (hasRoomForBar(state, vm)) (state.bars ??= {})[vm] = why
      return ok(undefined)
    },
  }),
}
