/**
 * A channel on a TLS socket of its own: frames as on streams, without a muxer. Nothing is read before there is a frame
 * handler, so what the other side sends waits in TCP's window.
 *
 * Buffers are written to the socket one at a time: Node concatenates what it gets during a write, and a copy of every
 * chunk costs a quarter of its encryption.
 */
import type { TLSSocket } from 'node:tls'
import { giveBack } from '../buffers.ts'
import type { PeerId } from '../ids.ts'
import type { Channel } from '../transport.ts'
import { FrameReader, LENGTH_BYTES, packFrame } from './frames.ts'
import { countAs } from './meter.ts'
import type { SocketPace } from './shaper.ts'

/**
 * The most bytes that are buffered beyond what the kernel accepts: four chunks, so that the socket does not run dry
 * while more are read from disk.
 */
export const AHEAD_BYTES_MAX = 1024 * 1024
/** How long the last frames may take to be sent after `close`. */
export const CLOSE_MS = 30_000
/**
 * The size of one TLS record. A frame's head and the start of its payload are copied into one record, and the rest is
 * written without a copy.
 */
const RECORD_BYTES = 16 * 1024
const EMPTY = new Uint8Array(0)

/**
 * Receives the bytes of a socket that this peer dialled. Such a socket reads into one buffer, instead of a new one for
 * each TLS record. What arrives before there is a handler (the sink) is copied: at most one read.
 */
export class Inlet {
  #sink: ((bytes: Uint8Array) => void) | undefined
  #early: Uint8Array[] = []

  /** Passes received bytes on. Returns false if the socket should stop reading, because there is no sink yet. */
  push(bytes: Uint8Array): boolean {
    if (this.#sink === undefined) this.#early.push(new Uint8Array(bytes))
    else this.#sink(bytes)
    return this.#sink !== undefined
  }

  get hasEarly(): boolean {
    return this.#early.length > 0
  }

  flow(sink: (bytes: Uint8Array) => void): void {
    this.#sink = sink
    for (const bytes of this.#early.splice(0)) sink(bytes)
  }
}

/**
 * Creates a channel on a socket. `inlet` is for a socket that reads into one buffer, while other sockets emit 'data'.
 * `send` returns false once `aheadBytesMax` bytes wait for the kernel. Long: one socket, whose callbacks share its
 * state.
 */
export function channelOnSocket(
  socket: TLSSocket,
  { peer, pace, blame }: { peer: PeerId; pace: SocketPace; blame: (why: string) => void },
  inlet?: Inlet,
  aheadBytesMax = AHEAD_BYTES_MAX,
): Channel {
  let frameHandler: ((frame: Uint8Array) => void) | undefined
  const drainHandlers: (() => void)[] = []
  const closeHandlers: (() => void)[] = []
  let closed = false
  let full = false
  let sent = 0
  let received = 0
  const waiting: Uint8Array[] = []
  /** The number of bytes of the first waiting buffer that are already written. */
  let at = 0
  let waitingBytes = 0
  let writing = false

  const reader = new FrameReader((frame) => {
    received += LENGTH_BYTES + frame.length
    if (!closed) frameHandler?.(frame)
  })
  const flow = (sink: (bytes: Uint8Array) => void): void => {
    if (inlet === undefined) socket.on('data', sink)
    else inlet.flow(sink)
    socket.resume()
  }
  const readOn = (): void => void socket.resume()
  const read = (bytes: Uint8Array): void => {
    if (closed) return
    if (reader.push(bytes)) {
      if (!pace.read(bytes.length, readOn)) socket.pause()
      return
    }
    blame('a frame too long')
    socket.destroy()
    end()
  }
  const put = (bytes: Uint8Array): void => {
    waiting.push(bytes)
    waitingBytes += bytes.length
  }
  const pump = (): void => {
    // The socket is not writable once the other side has closed.
    const next = socket.writable ? waiting[0] : undefined
    if (next === undefined) {
      writing = false
      if (closed) socket.end()
      return
    }
    writing = true
    const bytes = pace.take(next.length - at)
    if (bytes === 0) return pace.whenWritable(pump)
    const piece = next.subarray(at, at + bytes)
    at += bytes
    const isWhole = at === next.length
    if (isWhole) {
      waiting.shift()
      at = 0
    }
    socket.write(piece, () => {
      writing = false
      waitingBytes -= bytes
      if (isWhole) giveBack(next)
      if (socket.destroyed) return
      pump()
      if (!full || closed || waitingBytes > aheadBytesMax / 2) return
      full = false
      drainHandlers.forEach((handler) => handler())
    })
  }
  const end = (): void => {
    if (closed) return
    closed = true
    // The handlers run in a microtask, so that a handler that is added in the same turn as `close` is called, too.
    queueMicrotask(() => closeHandlers.splice(0).forEach((handler) => handler()))
    // The rest of the data is discarded: the end of the socket is only seen once everything before it is read.
    if (frameHandler === undefined) flow(() => {})
    else socket.resume()
    if (!writing) socket.end()
    const timer = setTimeout(() => socket.destroy(), CLOSE_MS).unref()
    socket.once('close', () => clearTimeout(timer))
  }
  /**
   * Handles the end of the socket. Frames that arrived before the socket closed are delivered first, once there is a
   * handler.
   */
  const ended = (): void => {
    if (frameHandler === undefined && inlet?.hasEarly === true) return
    end()
  }

  // The sender is not blamed for a frame that is cut short, because the socket of a peer that stops or crashes ends so.
  socket.once('end', ended)
  socket.once('close', ended)
  socket.once('close', () => pace.close())
  if (socket.destroyed) setImmediate(end)

  return {
    peer,
    send(head, payload = EMPTY) {
      if (closed) return false
      const begin = payload.subarray(0, Math.max(0, RECORD_BYTES - LENGTH_BYTES - head.length))
      const rest = payload.subarray(begin.length)
      put(packFrame(begin, head, rest.length))
      if (rest.length > 0) put(rest)
      sent += LENGTH_BYTES + head.length + payload.length
      if (!writing) pump()
      if (waitingBytes >= aheadBytesMax) full = true
      return !full
    },
    onFrame(handler) {
      const first = frameHandler === undefined
      frameHandler = handler
      if (!first || closed) return
      flow(read)
      if (socket.destroyed) end()
    },
    onDrain: (handler) => void drainHandlers.push(handler),
    onClose: (handler) => void closeHandlers.push(handler),
    close: end,
    limit: (bucket) => pace.limitReading(bucket),
    countAs: (purpose) => countAs(socket, purpose),
    sentBytes: () => sent,
    receivedBytes: () => received,
    arrivingBytes: () => reader.partialBytes,
  }
}
