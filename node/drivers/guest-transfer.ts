/**
 * The part of a driver (driver.ts) that sends a running guest to another host: its memory while it runs, and what is
 * left during a short pause.
 *
 *   source        running ──send──▶ running ──▶ paused ──▶ held ──▶ Guests.wake or kill
 *                    ▲───────── failure, cancel ────┘
 *   destination   receive ──▶ waits for memory ──▶ held ──▶ Guests.wake or kill
 *
 * A guest that is paused or asleep can be sent too, and it may be paused or resumed until the last of its memory is
 * read. The machine that is held at the source tells which state the guest had then. A failure or a cancel leaves the
 * guest as it was: a paused one does not run.
 *
 * A held machine has the guest's memory, but its CPUs do not run. Both hosts hold one at the end, and only the log that
 * decides the move tells which of them lets its guest run on (node/reconcile/plan.ts). Every implementation passes
 * test/contracts/guest-transfer.ts.
 */
import type { StreamOrder } from '../../migration/live/migration-stream.ts'
import type { MemoryProgress } from '../../migration/move/source.ts'
import type { MemoryShares } from '../../migration/ram/encoder.ts'
import type { ImageId, PeerId, VmId } from '../../protocols/ids.ts'
import type { DirectAddress, Engine, Platform, MoveOptions } from '../../protocols/move/messages.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { MachineConfig } from './guests.ts'
import type { Arch } from '../vm/hardware.ts'

/**
 * The common part of sending and receiving a guest. `m` is the id of one attempt. `images` are the content that the
 * destination's disks already have. The remaining disk data is sent with the memory.
 */
type Order = { readonly m: string; readonly images: readonly ImageId[] }
type ReceiveOrder = Order & {
  readonly from: PeerId
  /** The highest rate at which this host receives. */
  readonly bytesPerSecond?: number | undefined
  /**
   * Whether the memory should come directly from the source's hypervisor, if this host can listen for such a
   * connection.
   */
  readonly isDirect?: boolean | undefined
}
/**
 * The options that decide when the guest is paused. With `isWarm` it is paused after one pass over its memory, however
 * long the rest takes.
 */
export type PauseTerms = Pick<MoveOptions, 'ifBusy' | 'pauseMsMax'> & { readonly isWarm?: boolean }
export type SendOrder = Order &
  Pick<StreamOrder, 'whenListed'> &
  PauseTerms & {
    readonly to: PeerId
    /** The address for a direct connection, as the destination's `receive` has returned it. */
    readonly direct?: DirectAddress | undefined
    /**
     * If this is given, `send` may call `done` with `isInFlight` before the destination has confirmed the last of the memory. `acknowledged` then
     * reports that confirmation, or why it did not come. The guest stays held on this host in both cases.
     */
    readonly acknowledged?: Done<void> | undefined
    /**
     * Called before `done` with the length of each pause that `send` has caused and after which the guest resumed on
     * this host.
     */
    readonly paused?: ((ms: number) => void) | undefined
    /** Called at once with true when `send` stops the guest, and with false when the guest resumes on this host. */
    readonly stopped?: ((isStopped: boolean) => void) | undefined
  }
export type Sent = {
  /** The downtime that `send` has caused up to the call of `done`. It is 0 for a guest that was paused or asleep anyway. */
  readonly pausedMs: number
  readonly isInFlight: boolean
}
type EstimateOrder = Omit<Order, 'm'> &
  Pick<StreamOrder, 'isDirect' | 'whenListed'> & { readonly to: PeerId; readonly memoryBytes: number }

export type GuestTransfer<Handle = unknown> = {
  /**
   * Returns the hypervisor that runs this guest, and the guest's CPU. For a stopped guest it returns the hypervisor
   * that would run it, without a CPU. Returns undefined if this host cannot move the guest live.
   */
  engine(vm: VmId): Engine | undefined
  /**
   * Returns the platform that a guest started on this host can have. Returns undefined if this host runs no guests, or
   * does not know yet.
   */
  platform(arch?: Arch): Platform | undefined
  /** Estimates the data for one pass over a running guest's memory, from a sample of its pages. */
  estimateMemory(vm: VmId, order: EstimateOrder, done: Done<MemoryShares>): void
  /**
   * Announces that `send` will follow with these images once the destination has started its machine. The driver may
   * begin work that needs no destination.
   */
  readonly prepareSend?: (vm: VmId, order: Pick<SendOrder, 'images' | 'to' | 'whenListed'>) => void
  /**
   * Starts a machine that waits for the guest's memory, and ends any earlier machine of this VM that was never woken.
   * Calls `done` once the machine waits, with its address if it listens for the source directly. The event `changed`
   * reports the machine as held once everything has arrived.
   */
  receive(machine: MachineConfig<Handle>, order: ReceiveOrder, done: Done<DirectAddress | undefined>): void
  /**
   * Sends a guest to the destination. Calls `done` when the guest is held on both hosts, or earlier if `acknowledged`
   * is given. `ifBusy` decides what happens if the guest changes its memory faster than the link carries it.
   *
   * After a failure or `cancel`, the guest stays on this host in its previous state. Fails with TIMEOUT if the pause
   * has lasted `pauseMsMax`, with MOVE_REFUSED if QEMU has stopped the guest for a fault, and with ILLEGAL_STATE if
   * there is no guest.
   */
  send(
    vm: VmId,
    order: SendOrder,
    progress: (now: MemoryProgress) => void,
    done: Done<Sent>,
  ): { cancel(): void }
}
