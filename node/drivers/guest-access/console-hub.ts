/**
 * Shares the serial console of one guest among all its watchers. QEMU accepts a single connection, and the guest hangs
 * if that connection is not read. So the hub always reads, and sends each watcher as much as its link accepts. A slow
 * watcher misses output, but the log has all of it.
 *
 * Only one watcher can type: the first with permission, until it leaves or another watcher takes over.
 */
import { GUEST_DATA_BYTES_MAX, GUEST_WINDOW_BYTES } from '../../../protocols/limits.ts'
import { encodeFailure } from '../../../protocols/failure.ts'
import type { Failure } from '../../../protocols/errors.ts'
import type { GuestStream } from '../../../protocols/guest/stream.ts'
import type { ConsoleWire, GuestPort, GuestVm } from '../guest-port.ts'
import { lastScreen } from './last-screen.ts'
import { Scrollback } from './scrollback.ts'
import { guardWith, type ReportBug } from '../../base/events/stream-guards.ts'

export type Watcher = {
  readonly stream: GuestStream
  /** The name that the other watchers of the guest's console see. */
  readonly name: string
  readonly mayType: boolean
  /** Whether this watcher takes the keyboard from the current typist when it joins. */
  readonly takes: boolean
  /** Called when this watcher's first key reaches the guest. */
  readonly onTyped: () => void
}

type Seat = Watcher & {
  /** The position in the output up to which this watcher has been served. */
  position: number
  hasTyped: boolean
  /** The number of typed bytes that the guest has not consumed yet. */
  unused: number
  /** The input that was typed while the guest's console was still being opened. */
  early: Uint8Array
}

export class ConsoleHub {
  readonly #vm: GuestVm
  readonly #onEmpty: () => void
  readonly #guard: ReturnType<typeof guardWith>
  readonly #output = new Scrollback()
  #seats: Seat[] = []
  #typist: Seat | undefined
  #wire: ConsoleWire | undefined
  #isClosed = false

  /** @param onEmpty Called when the console's last watcher has left, or the guest has ended */
  constructor(port: GuestPort, vm: GuestVm, onEmpty: () => void, report: ReportBug) {
    this.#guard = guardWith(report, (failure) => this.#end(failure))
    this.#vm = vm
    this.#onEmpty = onEmpty
    port.console(vm, (outcome) => {
      if (!outcome.ok) this.#end(outcome.failure)
      else if (this.#isClosed) outcome.value.close()
      else this.#guard(() => this.#begin(outcome.value))()
    })
  }

  join(watcher: Watcher): void {
    const seat: Seat = { ...watcher, position: 0, hasTyped: false, unused: 0, early: new Uint8Array(0) }
    this.#seats.push(seat)
    if (this.#wire !== undefined) this.#welcome(seat)
  }

  leave({ stream }: Watcher): void {
    const seat = this.#seatOf(stream)
    this.#seats = this.#seats.filter((each) => each !== seat)
    if (this.#seats.length === 0) return this.#close()
    if (this.#typist === seat) this.#seat(this.#seats.find(({ mayType }) => mayType))
  }

  typed({ stream }: Watcher, bytes: Uint8Array): void {
    const seat = this.#seatOf(stream)
    if (seat !== undefined && this.#wire === undefined) {
      seat.early = Buffer.concat([seat.early, bytes])
      // A correct sender stops once it has filled the flow-control window, so a sender that exceeds it is disconnected.
      if (seat.early.length > GUEST_WINDOW_BYTES + GUEST_DATA_BYTES_MAX) stream.close()
      return
    }
    // Only one watcher of the console may type. Input from the others is dropped, so that two people do not write into
    // one command.
    if (seat === undefined || seat !== this.#typist || this.#wire === undefined)
      return stream.used(bytes.length)
    if (!seat.hasTyped) seat.onTyped()
    seat.hasTyped = true
    if (this.#wire.write(bytes)) stream.used(bytes.length)
    else seat.unused += bytes.length
  }

  take({ stream }: Watcher): void {
    const seat = this.#seatOf(stream)
    if (seat?.mayType === true && this.#wire?.isReadOnly === false) this.#seat(seat)
  }

  /** Sends a watcher as much pending output as its flow-control window allows. */
  pump({ stream }: Watcher): void {
    const seat = this.#seatOf(stream)
    if (seat !== undefined) this.#pump(seat)
  }

  #seatOf(stream: GuestStream): Seat | undefined {
    return this.#seats.find((seat) => seat.stream === stream)
  }

  #begin(wire: ConsoleWire): void {
    this.#wire = wire
    this.#output.append(wire.recent)
    wire.onData(
      this.#guard((bytes) => {
        this.#output.append(bytes)
        for (const seat of this.#seats) this.#pump(seat)
      }),
    )
    wire.onDrain(
      this.#guard(() => {
        for (const seat of this.#seats) {
          if (seat.unused > 0) seat.stream.used(seat.unused)
          seat.unused = 0
        }
      }),
    )
    wire.onClose(() =>
      this.#end({ code: 'GUEST_UNREACHABLE', vm: this.#vm.name, what: 'console', why: 'ended' }),
    )
    for (const seat of this.#seats) this.#welcome(seat)
    for (const seat of this.#seats) {
      if (seat.early.length > 0) this.typed(seat, seat.early)
      seat.early = new Uint8Array(0)
    }
  }

  #welcome(seat: Seat): void {
    const { end, start } = this.#output
    seat.position = end
    const screen = lastScreen(this.#output.read(start, end - start))
    if (screen.length > 0) seat.stream.write(screen)
    const isFree = this.#typist === undefined || seat.takes
    if (seat.mayType && isFree && this.#wire?.isReadOnly === false) this.#seat(seat)
    else this.#name(seat)
  }

  #seat(seat: Seat | undefined): void {
    this.#typist = seat
    for (const each of this.#seats) this.#name(each)
  }

  #name(seat: Seat): void {
    const name = this.#typist?.name ?? ''
    seat.stream.control({ kind: 'typist', name, isYou: seat === this.#typist })
  }

  #pump(seat: Seat): void {
    const { end, start } = this.#output
    while (seat.position < end) {
      const { room } = seat.stream
      if (room === 0) return
      if (seat.position < start) {
        // A watcher that has fallen behind the scrollback skips to the last screen, because the rest is outdated too.
        const screen = lastScreen(this.#output.read(start, end - start))
        seat.stream.control({ kind: 'skipped', bytes: end - seat.position })
        seat.position = end
        seat.stream.write(screen)
        return
      }
      const bytes = this.#output.read(seat.position, Math.min(room, GUEST_DATA_BYTES_MAX))
      seat.position += bytes.length
      seat.stream.write(bytes)
    }
  }

  #end(failure: Failure): void {
    if (this.#isClosed) return
    for (const { stream } of this.#seats) endWith(stream, failure)
    this.#seats = []
    this.#close()
  }

  #close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#wire?.close()
    this.#onEmpty()
  }
}

/** Closes a stream, and tells the operator why. */
export function endWith(stream: GuestStream, failure: Failure): void {
  stream.control({ kind: 'bye', failure: encodeFailure(failure) })
  stream.close()
}
