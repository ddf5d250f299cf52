/**
 * The part of a driver (driver.ts) that starts, finds and ends guests. Every implementation passes contract/cases.ts.
 * It knows nothing of grants: the reconciler (node/reconcile/) checks them before it calls `start`.
 */
import type { VmId } from '../../protocols/ids.ts'
import type { Epoch } from '../../protocols/epoch.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { ProcessUsage } from '../base/processes.ts'
import type { VmSpec } from '../vm/spec/spec.ts'
import type { LoopbackOpen } from '../vm/vm-marks.ts'

/** The state of a machine. A `held` machine has a moving guest's memory, but its CPUs do not run (guest-transfer.ts). */
type MachineState = 'running' | 'paused' | 'held'

/** Pauses that a guest keeps when it moves. `operator`: an operator has run `vm pause`. `asleep`: the guest has suspended itself. */
export type KeptPause = 'operator' | 'asleep'

/**
 * Why a guest is paused. This peer resumes a `disk-full` guest once the disk has space again, and a `no-data` guest once
 * the chunks that it reads have been downloaded. `fenced` means that the guest's lease has ended (pairing.ts).
 */
export type PauseReason =
  | KeptPause
  | 'disk-full'
  | 'no-data'
  | 'disk-error'
  | 'crashed'
  | 'fenced'
  | 'watchdog'

/** A guest that runs or is paused on this host. */
export type Machine = {
  readonly vm: VmId
  readonly epoch: Epoch
  readonly state: MachineState
  /** Why the guest is paused. A guest that is held at the source of its move keeps the reason that it had before. */
  readonly paused?: PauseReason
  /**
   * The id of the move attempt that has brought a guest that is held (paused at both ends of its move). Absent on the
   * host where the guest ran before.
   */
  readonly arrived?: string
  /** Set if `inspect` found the guest paused by a move that an earlier process of this peer began, and has resumed it. */
  readonly wasStopped?: true
  /** The id of the guest's process on this host. */
  readonly pid?: number
  /**
   * The stored spec with which the guest was started, which also names its driver. Absent if an older release started
   * the guest.
   */
  readonly spec?: string
  /** When the QEMU of the guest was started on this host, in ISO 8601. */
  readonly startedAt?: string
  /** Why the guest's process runs as root. Absent if it does not. */
  readonly whyRoot?: string
  /** Why the guest can reach its host's loopback through a NIC behind NAT. Absent if it cannot. */
  readonly loopbackOpen?: LoopbackOpen | undefined
}

export type BootSource = 'cdrom' | 'network'

export type MachineConfig<Handle = unknown> = {
  readonly vm: VmId
  readonly name: string
  readonly epoch: Epoch
  readonly spec: VmSpec
  /** What `Disks.prepare` returned, by slot (node/vm/disk-slots.ts). */
  readonly disks: readonly Handle[]
  /** The id from the VM's record that changes whenever its disks are restored to a recovery point. */
  readonly restoredBy?: string | undefined
  /** What the guest boots from at this start only. */
  readonly bootOnce?: BootSource | undefined
  /** For a guest that arrives with its memory, the features of its NICs, as its `Engine` lists them. */
  readonly cards?: readonly string[] | undefined
}

export type MachineEvent =
  /** The guest's process is gone: the guest has shut down, a signal ended it, or it crashed. */
  | {
      readonly kind: 'exited'
      readonly vm: VmId
      readonly epoch: Epoch
      readonly why: 'shutdown' | 'killed' | 'crashed'
      /** A description for the operator, such as `its command ended with status 3`. */
      readonly detail?: string
    }
  /** The guest was paused or resumed. */
  | { readonly kind: 'changed'; readonly machine: Machine }
  /** The host may have gained or lost the means to keep the guest from its loopback. */
  | { readonly kind: 'loopback'; readonly vm: VmId; readonly open: LoopbackOpen | undefined }
  /** The driver has discovered a guest that this process has not started, and that `inspect` has not returned. */
  | { readonly kind: 'found'; readonly machine: Machine }
  /** `inspect` cannot tell whether the VM has a guest, or cannot take charge of it. */
  | { readonly kind: 'unknown'; readonly vm: VmId; readonly why: string }

/** The value of `accelerator` while the probe for KVM is still running. */
export const PROBING = 'probing'

export type Guests<Handle = unknown> = {
  /**
   * What runs guests on this host: 'kvm' or 'tcg' (found by running a guest), 'sim' in the simulator, 'none'. PROBING
   * until the probe has ended; `start` waits for that.
   */
  readonly accelerator: string
  /** Whether guests are emulated, or cannot run at all, although no operator has configured that. */
  readonly lacksKvm?: boolean
  /**
   * Lists the guests that run or are paused, including those that an earlier process of this peer started. A failure
   * means that the guests are unknown. If only some VMs are unknown, the driver sends the event `unknown` for each of
   * them before `done`.
   */
  inspect(done: Done<Machine[]>): void
  /**
   * Returns why the driver cannot tell at present whether the VM has a guest. Only drivers that can lose track of a
   * guest at any time have this method.
   */
  whyUnknown?(vm: VmId): string | undefined
  /** Starts a guest, which survives the end of this process. Fails while another guest of the same VM runs. */
  start(machine: MachineConfig<Handle>, done: Done<Machine>): void
  /**
   * Asks the guest to shut down, and first resumes it if it is paused or asleep. Succeeds once the guest has ended and
   * `exited` was sent. Fails with TIMEOUT after `graceMs`.
   */
  powerOff(vm: VmId, graceMs: number, done: Done<void>): void
  /** Kills the guest. Succeeds once its process is gone, or at once if no guest runs. */
  kill(vm: VmId, done: Done<void>): void
  /**
   * Stops the guest's CPUs until `resume`, even across restarts of this process. Fails with ILLEGAL_STATE if no guest
   * runs.
   */
  pause(vm: VmId, done: Done<void>): void
  /**
   * Resumes a paused guest, or wakes a sleeping guest. Succeeds at once if the guest runs. Fails with ILLEGAL_STATE if
   * there is no guest.
   */
  resume(vm: VmId, done: Done<void>): void
  /**
   * Turns a guest that a move has paused with its memory on this host (a held guest) into an ordinary guest under
   * `epoch`. Fails with ILLEGAL_STATE if no guest is held.
   *
   * @param paused Keeps the guest paused for this reason until `resume`, even across restarts of this process, without
   * running its CPUs first. Otherwise the guest runs, unless it is held with `paused: 'asleep'`. The caller must pass
   * it, because an arrived guest does not know whether it was paused at the source.
   */
  wake(vm: VmId, epoch: Epoch, done: Done<Machine>, paused?: KeptPause): void
  /** Restarts the guest as its reset button would, without a shutdown. Fails with ILLEGAL_STATE if no guest runs. */
  reset(vm: VmId, done: Done<void>): void
  onEvent(handler: (event: MachineEvent) => void): void
  /** CPU time, memory and disk traffic of each running guest. */
  usage(done: Done<MachineUsage[]>): void
  /** Deletes the logs and sockets of a guest that has ended. */
  forget(vm: VmId, done: Done<void>): void
}

export type MachineUsage = ProcessUsage & {
  readonly vm: VmId
  /**
   * The bytes received on the guest's NICs on bridges and networks. Absent if it has no such NIC, because QEMU does not
   * count other kinds.
   */
  readonly receivedBytes?: number
  readonly sentBytes?: number
}
