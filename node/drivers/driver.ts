/**
 * The interface of a driver, which is one way to run VMs. qemu/driver.ts is a real driver, and simulator/driver.ts a
 * simulated one. A host reaches its drivers through drivers.ts.
 *
 * `Handle` is the value that the driver's `disks` pass to its `guests`. It is opaque to all other code.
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
import type { VmSpec } from '../vm/spec/spec.ts'
import type { Failure } from '../../protocols/errors.ts'
import type { VmMarks } from '../vm/vm-marks.ts'

export type Driver<Handle = unknown> = {
  readonly guests: Guests<Handle>
  /** The storage of the VMs' disks, which several drivers may share. */
  readonly disks: Disks<Handle>
  /**
   * Fails as `Guests.start` would for what this host lacks or forbids, and changes nothing. The VM need not be on this
   * host. A driver's start has to run the same code, because a standby relies on this answer when it agrees to take the
   * VM over automatically.
   */
  readonly checkStart?: (spec: VmSpec, done: Done<void>) => void
  /** Stores a VM's disks as images. Without it a VM cannot leave its host. */
  readonly capture?: Capture
  /**
   * Returns the progress of a long operation on the VM. The driver aborts an operation that stalls, so callers need no
   * deadline of their own meanwhile.
   */
  readonly workOn?: (vm: VmId) => DiskWork | undefined
  /** Resumes a guest from the memory in a snapshot, if the driver supports that. */
  readonly resumeFrom?: ResumeFrom
  /**
   * Hot-plugs devices of a running guest. It may be repeated after a failure. Without it, every change waits for the
   * next start.
   */
  readonly plug?: (vm: VmId, plugs: Plugs, done: Done<Machine>) => void
  /** Live migration of guests. Without it, guests are shut down for a move. */
  readonly transfer?: GuestTransfer<Handle>
  /**
   * Asks an external system to move a guest to `host`. The guest's end on this host is reported when the result is
   * disposed of.
   */
  readonly migrate?: (vm: VmId, spec: VmSpec, host: string, done: Done<Disposable>) => void
  /** Synchronous copies of disks, if the driver supports them. */
  readonly pairing?: Pairing
  readonly files?: ReadFiles
  /** Returns why `files` cannot work on this host, so that a command fails before it reads any disk. */
  readonly whyNoFiles?: () => Failure | undefined
  /**
   * Opens the stream for `vm cp`. It carries a tar archive, and ends once all data is on disk.
   * @param off Given if the VM is stopped. Nothing else then works on its disks until the driver calls `ended`.
   */
  copy?(
    this: void,
    order: FileCopy,
    off: { machine: MachineConfig<Handle>; ended(): void } | undefined,
    done: Done<GuestSocket>,
  ): void
  /** The names of the host's folders that this driver's guests may mount. */
  readonly folders?: readonly string[]
  /** Returns the marks that the driver gives a VM. */
  readonly marksOf?: (vm: VmId) => VmMarks
  /** Returns a text that changes with each start of the VM in which a process of its guest may have run. */
  readonly runsOf?: (vm: VmId) => string
  /** Adapts the common limit of the driver's guests to the memory that this host has promised to others. */
  readonly limitMemory?: () => void
  readonly console?: GuestConsole
  readonly health?: GuestHealth
  /**
   * Returns the features that this driver's guests can have on this host. Without a result, the features of the first
   * release are assumed.
   */
  readonly abilities?: () => Abilities | undefined
  /**
   * Returns why the driver cannot start any guest at present, with a fix such as `apt-get install runc`. It must be
   * fast, because it is called for every load sample.
   */
  readonly lacks?: () => string | undefined
  /** The chunks in this driver's disks, which a move to this host therefore need not send. */
  readonly chunks?: Bases
  /**
   * Gives the driver access to this host's grants. The driver needs them if other programs can start its guests. It is
   * called once, before `inspect`.
   */
  readonly follow?: (granted: Granted) => void
}

/**
 * Stores the content of a VM's disks as images, and syncs them. All disks are captured at the same instant, and a
 * running guest keeps running. It reads only what was written since the last capture of the running guest, or else
 * since the disks were created. Fails with BUSY while another capture of the VM is in progress.
 *
 * `moment` is given for a recovery point. Such a capture ends with BUSY when a move needs the disks or the guest.
 */
export type Capture = (vm: VmId, done: Done<CapturedDisk[]>, moment?: Moment) => void

/**
 * The memory that a host has promised. `ownMiB` belongs to VMs, standbys and containers that reserve all of their limit.
 * `reservedMiB` is what the other containers, the `sharers`, have reserved.
 */
export type HeldMemory = Readonly<Record<'ownMiB' | 'reservedMiB' | 'sharers', number>>

/** A driver's view of the VMs that use the driver and that this host has a grant to run. */
export type Granted = {
  vms(): readonly VmId[]
  /** Returns a VM's grant, or undefined if the VM has none or is being deleted. */
  of(
    vm: VmId,
  ): { readonly epoch: Epoch; readonly spec: string; readonly wanted?: 'running' | 'stopped' } | undefined
  /** Returns the pool in the spec of a VM that is on this host or is moving to it. */
  readonly poolOf: (vm: VmId) => string | undefined
}
