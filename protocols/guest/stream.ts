/** One end of a console, a screen or a command in a guest: cuts data into frames, and never has more in flight than the other end takes. */
import { GUEST_DATA_BYTES_MAX, GUEST_WINDOW_BYTES } from '../limits.ts'
import { isUnknown } from '../shape.ts'
import { type GuestFrame, guestFrame } from './messages.ts'

/** The control frames that a link carries besides data. */
export type GuestControl = Exclude<GuestFrame, { kind: 'open' | 'data' | 'read' | 'end' }>

export type GuestLink = { send(frame: Uint8Array): void; close(): void }

export type GuestEvents = {
  /** Receives data. Call `used` once the data is written to its destination, because the other end waits for that. */
  data(bytes: Uint8Array, isError: boolean): void
  /** The other end has no more data. */
  ended?(): void
  /** Called when the other end has acknowledged data and this end's send queue is empty. */
  drained?(): void
  control?(message: GuestControl): void
}

export class GuestStream {
  readonly #link: GuestLink
  readonly #on: GuestEvents
  #inFlight = 0
  #unreported = 0
  #waiting: { bytes: Uint8Array; isError: boolean }[] = []
  #last: GuestFrame | undefined

  constructor(link: GuestLink, events: GuestEvents) {
    this.#link = link
    this.#on = events
  }

  /** The number of bytes that can be written without waiting. */
  get room(): number {
    return this.#waiting.length > 0 ? 0 : Math.max(0, GUEST_WINDOW_BYTES - this.#inFlight)
  }

  /** Queues all the bytes for sending. Returns false if the caller should write no more until `drained`. */
  write(bytes: Uint8Array, isError = false): boolean {
    for (let at = 0; at < bytes.length; at += GUEST_DATA_BYTES_MAX)
      this.#waiting.push({ bytes: bytes.subarray(at, at + GUEST_DATA_BYTES_MAX), isError })
    this.#pump()
    return this.#waiting.length === 0
  }

  /** Sends `last` after everything that was written. */
  end(last: GuestFrame = { kind: 'end' }): void {
    this.#last = last
    this.#pump()
  }

  /**
   * Acknowledges received data that has been consumed. Acknowledgements go out for each quarter of the window, not for
   * each keystroke.
   */
  used(bytes: number): void {
    this.#unreported += bytes
    if (this.#unreported < GUEST_WINDOW_BYTES / 4) return
    // A faulty sender may exceed the window, but no acknowledgement may cover more than the window.
    while (this.#unreported > 0) {
      const part = Math.min(this.#unreported, GUEST_WINDOW_BYTES)
      this.#unreported -= part
      this.control({ kind: 'read', bytes: part })
    }
  }

  control(message: Exclude<GuestFrame, { kind: 'data' }>): void {
    this.#link.send(guestFrame.encode(message))
  }

  close(): void {
    this.#waiting = []
    this.#link.close()
  }

  /** @throws GodwitError FRAME_INVALID */
  receive(frame: Uint8Array): void {
    const message = decode(frame)
    if (message === undefined) return
    switch (message.kind) {
      case 'open':
        return
      case 'data':
        return this.#on.data(message.bytes, message.isError === true)
      case 'read':
        this.#inFlight = Math.max(0, this.#inFlight - message.bytes)
        this.#pump()
        if (this.#waiting.length === 0) this.#on.drained?.()
        return
      case 'end':
        return this.#on.ended?.()
      default:
        this.#on.control?.(message)
    }
  }

  #pump(): void {
    for (;;) {
      const [next] = this.#waiting
      // A frame waits until all of it fits, because no acknowledgement may cover more than the window.
      if (next === undefined || this.#inFlight + next.bytes.length > GUEST_WINDOW_BYTES) break
      this.#waiting.shift()
      this.#inFlight += next.bytes.length
      const { bytes, isError } = next
      this.#link.send(guestFrame.encode({ kind: 'data', bytes, ...(isError && { isError }) }))
    }
    const last = this.#last
    if (last === undefined || this.#waiting.length > 0) return
    this.#last = undefined
    this.#link.send(guestFrame.encode(last))
  }
}

/** Decodes a frame, or returns undefined for a kind that only a newer version knows. */
function decode(frame: Uint8Array): GuestFrame | undefined {
  try {
    return guestFrame.decode(frame)
  } catch (error) {
    if (isUnknown(error)) return undefined
    throw error
  }
}
