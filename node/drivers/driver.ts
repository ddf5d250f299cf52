/**
 * Port: one way to run VMs. Real: qemu/driver.ts; simulated: simulator/driver.ts. A host reaches its drivers through drivers.ts.
 *
 * `Handle` is what the driver's disks give to its guests. Nothing else looks into it.
 */
import type { DiskWork } from '../../protocols/disk-work.ts'
import type { Epoch } from '../../protocols/epoch.ts'
import type { VmId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Abilities } from '../../protocols/telemetry/messages.ts'
import type { Bases } from '../../storage/images/bases.ts'
import type { CapturedDisk, Disks } from './disks.ts'
import type { FileCopy, GuestConsole, GuestHealth, GuestSocket } from './guest-port.ts'
import type { GuestTransfer } from './guest-transfer.ts'
import type { Guests, Machine, MachineConfig } from './guests.ts'
import type { Moment, ResumeFrom } from './moment.ts'
import type { ReadFiles } from './point-files.ts'
import type { Plugs } from '../vm/plugging.ts'
import type { Pairing } from './pairing.ts'
import type { VmSpec } from '../vm/spec.ts'

export type Driver<Handle = unknown> = {
  readonly guests: Guests<Handle>
  /** Several drivers may share them. */
  readonly disks: Disks<Handle>
  /**
   * Fails as `Guests.start` would for what this host lacks or forbids, and changes nothing. The VM need not be on this host. A driver's
   * start has to run the same code, because a standby is armed by this answer.
   */
  readonly checkStart?: (spec: VmSpec, done: Done<void>) => void
  /** Without it a VM cannot leave its host. */
  readonly capture?: Capture
  /** How far it is with long work on the VM. It gives up work that stalls, so callers need no deadline of their own meanwhile. */
  readonly workOn?: (vm: VmId) => DiskWork | undefined
  /** Without it no guest goes on from the memory of a snapshot. */
  readonly resumeFrom?: ResumeFrom
  /** Changes the devices of a guest that runs. May be repeated after a failure. Without it every change waits for the next start. */
  readonly plug?: (vm: VmId, plugs: Plugs, done: Done<Machine>) => void
  /** Without it guests are shut down for a move. */
  readonly transfer?: GuestTransfer<Handle>
  /** Has another system move a guest to that host. Its end here is reported when the result is disposed of. */
  readonly migrate?: (vm: VmId, spec: VmSpec, host: string, done: Done<Disposable>) => void
  /** Without it a VM gets no synchronous copy. */
  readonly pairing?: Pairing
  readonly files?: ReadFiles
  /** The stream carries a tar archive, and ends once all is on disk. @param off The VM has no guest, and nothing else works on its disks until `ended`. */
  copy?(
    this: void,
    order: FileCopy,
    off: { machine: MachineConfig<Handle>; ended(): void } | undefined,
    done: Done<GuestSocket>,
  ): void
  /** The names of the host's folders that its guests may mount. */
  readonly folders?: readonly string[]
  readonly console?: GuestConsole
  readonly health?: GuestHealth
  /** What its guests can have on this host. Without an answer: what the first release knew. */
  readonly abilities?: () => Abilities | undefined
  /** Why it can start nothing on this host now, with the remedy: `apt-get install runc`. Asked with every sample, so it is quick. */
  readonly lacks?: () => string | undefined
  /** Chunks that its disks contain, and that a move to this host therefore need not send. */
  readonly chunks?: Bases
  /** For a driver whose guests others can start. Called once, before `inspect`. */
  readonly follow?: (granted: Granted) => void
}

/**
 * Stores the content of a VM's disks as images, synced: all disks as they are at one moment, while a guest that runs goes on. Reads only
 * what was written since the last capture of a running guest, or else since the disks were created. BUSY while another capture of the VM
 * is in progress.
 *
 * `moment`: of a recovery point. Such a capture ends with BUSY when a move needs the disks or the guest.
 */
export type Capture = (vm: VmId, done: Done<CapturedDisk[]>, moment?: Moment) => void

/** The VMs of this host that name a driver. */
export type Granted = {
  vms(): readonly VmId[]
  /** Undefined without a grant, and for a VM that is deleted. */
  of(vm: VmId): { readonly epoch: Epoch; readonly spec: string } | undefined
  /** The pool in the spec of a VM that is here, or on its way. */
  readonly poolOf: (vm: VmId) => string | undefined
}
