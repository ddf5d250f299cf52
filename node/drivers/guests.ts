/**
 * The part of a driver (driver.ts) that starts, finds and ends guests. Every implementation passes contract/cases.ts.
 * It knows nothing of grants: the reconciler (node/reconcile/) checks them before it calls `start`.
 */
import type { VmId } from '../../protocols/ids.ts'
import type { Epoch } from '../../protocols/epoch.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { ProcessUsage } from '../base/processes.ts'
import type { VmSpec } from '../vm/spec.ts'

/** `held`: it has a guest's memory, and its CPUs do not run (guest-transfer.ts). */
type MachineState = 'running' | 'paused' | 'held'

/** Pauses that a guest keeps when it moves. `operator`: an operator has run `vm pause`. `asleep`: the guest has suspended itself. */
export type KeptPause = 'operator' | 'asleep'

/** Why a guest is paused. Once there is room on the disk, a `disk-full` guest is resumed by this peer. `fenced`: its lease
 * has ended (pairing.ts). */
export type PauseReason = KeptPause | 'disk-full' | 'disk-error' | 'crashed' | 'fenced' | 'watchdog'

/** A guest that runs or is paused on this host. */
export type Machine = {
  readonly vm: VmId
  readonly epoch: Epoch
  readonly state: MachineState
  /** Why it is paused. A guest that is held at the source of its move keeps the reason that it had before. */
  readonly paused?: PauseReason
  /** The attempt with which a held guest came; absent where it ran before. */
  readonly arrived?: string
  /** `inspect` found it in the pause of a move that an earlier process of this peer began, and has let it run on. */
  readonly wasStopped?: true
  /** The guest's process on this host. */
  readonly pid?: number
  /** As stored, with which it was started: it names the guest's driver. Missing if an older version started it. */
  readonly spec?: string
  /** Why its process has the rights of root; missing when it has not. */
  readonly whyRoot?: string
}

export type MachineConfig<Handle = unknown> = {
  readonly vm: VmId
  readonly name: string
  readonly epoch: Epoch
  readonly spec: VmSpec
  /** What `Disks.prepare` returned, by slot (node/vm/disk-slots.ts). */
  readonly disks: readonly Handle[]
  /** As in the VM's record. */
  readonly restoredBy?: string | undefined
  /** Of a guest that comes with its memory: as its engine names them. */
  readonly cards?: readonly string[] | undefined
}

export type MachineEvent =
  /** The guest's process is gone: the guest has shut down, a signal ended it, or it crashed. */
  | {
      readonly kind: 'exited'
      readonly vm: VmId
      readonly epoch: Epoch
      readonly why: 'shutdown' | 'killed' | 'crashed'
      /** For people: `its command ended with status 3`. */
      readonly detail?: string
    }
  /** The guest was paused, or goes on. */
  | { readonly kind: 'changed'; readonly machine: Machine }
  /** A guest that this process has not started, and that `inspect` has not returned. */
  | { readonly kind: 'found'; readonly machine: Machine }
  /** `inspect` cannot tell whether the VM has a guest, or cannot take charge of it. */
  | { readonly kind: 'unknown'; readonly vm: VmId; readonly why: string }

/** The accelerator while the probe still runs. */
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
   * Guests that run or are paused, also those that an earlier process of this peer started. A failure means that they are not known.
   * Where that is so for single VMs, it sends `unknown` for each of them before `done`.
   */
  inspect(done: Done<Machine[]>): void
  /** Of a driver that may lose sight of a guest at any time: why it cannot tell now whether the VM has one. */
  whyUnknown?(vm: VmId): string | undefined
  /** Starts a guest, which survives the end of this process. Fails while another guest of the same VM runs. */
  start(machine: MachineConfig<Handle>, done: Done<Machine>): void
  /**
   * Asks the guest to shut down; a paused or sleeping one goes on for that. Done once it has, and `exited` was sent; TIMEOUT when it
   * has not after `graceMs`.
   */
  powerOff(vm: VmId, graceMs: number, done: Done<void>): void
  /** Kills the guest. Done once its process is gone, at once when none runs. */
  kill(vm: VmId, done: Done<void>): void
  /** Stops the guest's processors until `resume`, also over restarts of this process. ILLEGAL_STATE when none runs. */
  pause(vm: VmId, done: Done<void>): void
  /** Continues a paused guest, or wakes one that is asleep. Done at once when the guest runs. ILLEGAL_STATE when there is none. */
  resume(vm: VmId, done: Done<void>): void
  /**
   * Makes a held guest an ordinary one, under `epoch` from now on. ILLEGAL_STATE when none is held.
   *
   * @param paused The guest is paused for this reason until `resume`, also over restarts of this process, and its CPUs do not run
   * before. Without it the guest runs on, unless it is held with `paused: 'asleep'`. A guest that has arrived does not know how it left.
   */
  wake(vm: VmId, epoch: Epoch, done: Done<Machine>, paused?: KeptPause): void
  /** Restarts the guest as its reset button would, without a shutdown. ILLEGAL_STATE when none runs. */
  reset(vm: VmId, done: Done<void>): void
  onEvent(handler: (event: MachineEvent) => void): void
  /** CPU time, memory and disk traffic of each running guest. */
  usage(done: Done<MachineUsage[]>): void
  /** Deletes the logs and sockets of a guest that has ended. */
  forget(vm: VmId, done: Done<void>): void
}

export type MachineUsage = ProcessUsage & {
  readonly vm: VmId
  /** Over its network cards on bridges and networks; absent without one, since QEMU does not count the others. */
  readonly receivedBytes?: number
  readonly sentBytes?: number
}
