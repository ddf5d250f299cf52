/**
 * Adds limits that bittorrent-protocol 5.0.9 lacks. Without them a peer can make it buffer a message of 4 GiB, or 128
 * KiB of answer for each request of 17 bytes that it never reads.
 *
 * test/migration/webtorrent/guards.test.ts checks the internals that this file relies on.
 */
import {
  TORRENT_MESSAGE_BYTES_MAX,
  TORRENT_REQUESTS_MAX,
  TORRENT_UNSENT_BYTES_MAX,
} from '../../protocols/limits.ts'

type Request = readonly [index: number, offset: number, length: number]

type GuardedWire = {
  readonly destroyed: boolean
  readonly peerRequests: readonly unknown[]
  readonly _readableState: { readonly buffered: number }
  /** Ends requests and timers, and ignores all further messages. */
  _onFinish(): void
  /**
   * The requests that wait until the BitTorrent connection has capacity for their answers. `timer` polls for that
   * capacity.
   */
  waiting?: Request[]
  timer?: NodeJS.Timeout | undefined
}

export type WireClass = {
  readonly prototype: GuardedWire & {
    _onMessageLength(this: GuardedWire, bytes: Uint8Array): void
    _onRequest(this: GuardedWire, ...request: Request): void
    _onCancel(this: GuardedWire, ...request: Request): void
  }
}

/** The most blocks that are read for one peer at once. */
const READING_MAX = 8
/**
 * The interval at which waiting requests are retried. At 1.6 Gbit/s a peer drains TORRENT_UNSENT_BYTES_MAX in this
 * time.
 */
const CHECK_MS = 5

export function guard({ prototype }: WireClass): void {
  // oxlint-disable-next-line typescript/unbound-method -- called with the wire they belong to
  const { _onMessageLength, _onRequest, _onCancel } = prototype

  prototype._onMessageLength = function (bytes) {
    const length = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).readUInt32BE(0)
    if (length <= TORRENT_MESSAGE_BYTES_MAX) return _onMessageLength.call(this, bytes)
    disconnect(this)
  }

  prototype._onRequest = function (...request) {
    this.waiting ??= []
    if (this.waiting.length >= TORRENT_REQUESTS_MAX) return disconnect(this)
    this.waiting.push(request)
    pump(this)
  }

  prototype._onCancel = function (...request) {
    const at = this.waiting?.findIndex((each) => each.every((part, i) => part === request[i])) ?? -1
    if (at !== -1) this.waiting?.splice(at, 1)
    _onCancel.call(this, ...request)
  }

  /** Closes a BitTorrent connection (a wire) at once. The wire's own `destroy` would wait for all pending writes. */
  function disconnect(wire: GuardedWire): void {
    if (wire.destroyed) return
    wire._onFinish()
    const stream = Object.getPrototypeOf(prototype) as { destroy(this: GuardedWire): void }
    stream.destroy.call(wire)
  }

  function pump(wire: GuardedWire): void {
    const waiting = wire.waiting ?? []
    while (waiting.length > 0 && !wire.destroyed && hasRoom(wire))
      _onRequest.call(wire, ...(waiting.shift() as Request))
    if (wire.destroyed) waiting.length = 0
    if (waiting.length === 0 || wire.timer !== undefined) return
    wire.timer = setTimeout(() => {
      wire.timer = undefined
      pump(wire)
    }, CHECK_MS)
  }
}

const hasRoom = (wire: GuardedWire): boolean =>
  wire.peerRequests.length < READING_MAX && wire._readableState.buffered < TORRENT_UNSENT_BYTES_MAX
