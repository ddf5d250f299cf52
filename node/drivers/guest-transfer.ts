/**
 * The part of a driver (driver.ts) that sends a running guest to another host: its memory while it runs, and what is left during a short pause.
 *
 *   source        running ──send──▶ running ──▶ paused ──▶ held ──▶ Guests.wake or kill
 *                    ▲───────── failure, cancel ────┘
 *   destination   receive ──▶ waits for memory ──▶ held ──▶ Guests.wake or kill
 *
 * A guest that is paused or asleep can be sent too, and it may be paused or resumed until the last of its memory is read. The machine
 * that is held at the source tells which it was then. A failure or a cancel leaves the guest as it was: a paused one does not run.
 *
 * A held machine has the guest's memory, but its CPUs do not run. Both hosts hold one at the end, and only the log that decides the
 * move tells which of them lets its guest run on (node/reconcile/plan.ts). Every implementation passes test/contracts/guest-transfer.ts.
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
 * `m` names one attempt. `images`: what the disks at the destination have; the rest of their content crosses with the
 * memory.
 */
type Order = { readonly m: string; readonly images: readonly ImageId[] }
type ReceiveOrder = Order & {
  readonly from: PeerId
  /** The most that this host receives. */
  readonly bytesPerSecond?: number | undefined
  /** The memory shall come straight from the source's hypervisor, if this host can listen for that. */
  readonly isDirect?: boolean | undefined
}
/** `isWarm`: the guest is paused once its memory has crossed once, however long the rest takes. */
export type PauseTerms = Pick<MoveOptions, 'ifBusy' | 'pauseMsMax'> & { readonly isWarm?: boolean }
export type SendOrder = Order &
  Pick<StreamOrder, 'whenListed'> &
  PauseTerms & {
    readonly to: PeerId
    /** As `receive` has answered. */
    readonly direct?: DirectAddress | undefined
    /**
     * If this is given, `send` may call `done` with `isInFlight` before the destination has confirmed the last of the memory. `acknowledged` then
     * reports that confirmation, or why it did not come. The guest stays held on this host in both cases.
     */
    readonly acknowledged?: Done<void> | undefined
    /** Called before `done` with the length of each pause that `send` has caused, and after which the guest runs on here. */
    readonly paused?: ((ms: number) => void) | undefined
    /** Called without delay when `send` has stopped the guest, and with false when it runs on here. */
    readonly stopped?: ((isStopped: boolean) => void) | undefined
  }
export type Sent = {
  /** For how long `send` has kept the guest from running, when `done` is called. 0 for one that was paused or asleep anyway. */
  readonly pausedMs: number
  readonly isInFlight: boolean
}
type EstimateOrder = Omit<Order, 'm'> &
  Pick<StreamOrder, 'isDirect' | 'whenListed'> & { readonly to: PeerId; readonly memoryBytes: number }

export type GuestTransfer<Handle = unknown> = {
  /**
   * What runs this guest, and the CPU that it has. For one that does not run: what would, without a CPU. Undefined when this host
   * cannot carry it while it runs.
   */
  engine(vm: VmId): Engine | undefined
  /** What a guest that starts here can have. Undefined when this host runs none, or does not know yet. */
  platform(arch?: Arch): Platform | undefined
  /** What it takes to send the memory of a running guest once, by a sample of its pages. */
  estimateMemory(vm: VmId, order: EstimateOrder, done: Done<MemoryShares>): void
  /** `send` will follow with these images once the destination has started its machine. What needs no destination may begin. */
  readonly prepareSend?: (vm: VmId, order: Pick<SendOrder, 'images' | 'to' | 'whenListed'>) => void
  /**
   * Starts a machine that waits for the guest's memory. An earlier one of the same VM that was never woken is ended.
   * `done` when it waits, with its address if it listens for the source itself; the event `changed` reports it as held once everything is here.
   */
  receive(machine: MachineConfig<Handle>, order: ReceiveOrder, done: Done<DirectAddress | undefined>): void
  /**
   * `done` when the guest is held here and there, or earlier with `acknowledged`. After a failure, or `cancel`, it is here as it was. So it is with TIMEOUT
   * when it was paused for `pauseMsMax`. `ifBusy`: what happens when it changes its memory faster than the link carries it.
   * MOVE_REFUSED when QEMU has stopped the guest for a fault; ILLEGAL_STATE when there is no guest.
   */
  send(
    vm: VmId,
    order: SendOrder,
    progress: (now: MemoryProgress) => void,
    done: Done<Sent>,
  ): { cancel(): void }
}
