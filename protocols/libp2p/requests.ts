/**
 * Requests: many on one long-lived stream for each peer and protocol, matched to their answers by an id, in any order.
 * The first request also opens the stream; every later one takes a single round trip.
 */
import type { Connection, Stream } from '@libp2p/interface'
import { decodeFailure, encodeFailure } from '../failure.ts'
import { type Failure } from '../errors.ts'
import type { PeerId } from '../ids.ts'
import { FRAME_BYTES_MAX, REQUESTS_PER_PEER_MAX } from '../limits.ts'
import { failed, ok, type Done, type Outcome } from '../outcome.ts'
import { packFrame } from './frames.ts'
import { readFrames } from './inbound.ts'
import { MessageStream, type QueuedFrame, sendOn } from './message-stream.ts'

const ID_BYTES = 4
const OK = 0
const FAILED = 1

type Pending = { done: Done<Uint8Array>; timer: NodeJS.Timeout; queued: QueuedFrame; timeoutMs: number }

/** Counts the requests in progress for each peer. */
export class RequestCounts {
  readonly #counts = new Map<PeerId, number>()

  /** Counts a request, or returns false if the peer already has REQUESTS_PER_PEER_MAX in progress. */
  add(peer: PeerId): boolean {
    const count = this.#counts.get(peer) ?? 0
    if (count >= REQUESTS_PER_PEER_MAX) return false
    this.#counts.set(peer, count + 1)
    return true
  }

  has(peer: PeerId): boolean {
    return this.#counts.has(peer)
  }

  remove(peer: PeerId, count = 1): void {
    const left = (this.#counts.get(peer) ?? 0) - count
    if (left > 0) this.#counts.set(peer, left)
    else this.#counts.delete(peer)
  }
}

/** Sends the requests to one peer for one protocol. */
export class Requester {
  readonly #peer: PeerId
  readonly #stream: MessageStream
  readonly #counts: RequestCounts
  readonly #pending = new Map<number, Pending>()
  #nextId = 0

  constructor(options: {
    peer: PeerId
    protocol: string
    counts: RequestCounts
    connect: (dial: boolean) => Promise<Connection>
    blame: (why: string) => void
  }) {
    const { peer, protocol, connect, blame } = options
    this.#peer = peer
    this.#counts = options.counts
    const onFrame = (frame: Uint8Array): void => {
      if (!this.#receive(frame)) blame('a malformed answer')
    }
    this.#stream = new MessageStream({
      peer,
      protocol,
      connect,
      onOpen: (stream) => readFrames(stream, { onFrame, onBad: blame }),
      onDown: (failure) => this.#fail(failure),
    })
  }

  send(frame: Uint8Array, timeoutMs: number, done: Done<Uint8Array>, moreMs = (): number => 0): void {
    if (!this.#counts.add(this.#peer)) {
      setImmediate(() => done(failed({ code: 'PEER_BUSY', peer: this.#peer, what: 'requests' })))
      return
    }
    const id = (this.#nextId = (this.#nextId + 1) % 2 ** 32)
    const head = Buffer.alloc(ID_BYTES)
    head.writeUInt32BE(id)
    const timer = setTimeout(() => this.#timeOut(id, moreMs), timeoutMs)
    // The request is registered before it is sent, so that it fails with all pending requests if the stream cannot be
    // opened.
    const pending = {
      done,
      timer,
      timeoutMs,
      queued: { packed: head, sent: false, cancelled: false } as QueuedFrame,
    }
    this.#pending.set(id, pending)
    pending.queued = this.#stream.send(packFrame(frame, head))
  }

  close(failure: Failure): void {
    this.#fail(failure)
    this.#stream.abort('closed')
  }

  #timeOut(id: number, moreMs: () => number): void {
    const pending = this.#pending.get(id)
    if (pending === undefined) return
    const leftMs = Math.floor(moreMs())
    if (leftMs > 0) {
      pending.timeoutMs += leftMs
      pending.timer = setTimeout(() => this.#timeOut(id, moreMs), leftMs)
      return
    }
    const { queued, timeoutMs } = pending
    queued.cancelled = true
    this.#end(
      id,
      failed(
        queued.sent
          ? { code: 'TIMEOUT', what: 'the request', afterMs: timeoutMs }
          : { code: 'PEER_UNREACHABLE', peer: this.#peer, afterMs: timeoutMs },
      ),
    )
  }

  #receive(frame: Uint8Array): boolean {
    if (frame.length <= ID_BYTES) return false
    const id = new DataView(frame.buffer, frame.byteOffset).getUint32(0)
    const body = frame.subarray(ID_BYTES + 1)
    const status = frame[ID_BYTES]
    if (status === OK) this.#end(id, ok(body))
    else if (status === FAILED) return this.#receiveFailure(id, body)
    else return false
    return true
  }

  #receiveFailure(id: number, body: Uint8Array): boolean {
    try {
      this.#end(id, failed(decodeFailure(body)))
      return true
    } catch {
      return false
    }
  }

  #end(id: number, outcome: Outcome<Uint8Array>): void {
    const pending = this.#pending.get(id)
    if (pending === undefined) return // The answer came after the request's timeout.
    clearTimeout(pending.timer)
    this.#pending.delete(id)
    this.#counts.remove(this.#peer)
    pending.done(outcome)
  }

  #fail(failure: Failure): void {
    // The ids are copied, because a handler may send a new request at once, which must not fail.
    const ids = [...this.#pending.keys()]
    for (const id of ids) this.#end(id, failed(failure))
  }
}

/** Answers the requests on one stream. */
export function answerRequests(
  stream: Stream,
  options: {
    peer: PeerId
    counts: RequestCounts
    answer: (frame: Uint8Array, reply: Done<Uint8Array>) => void
    blame: (why: string) => void
  },
): void {
  const { peer, counts, answer, blame } = options
  let taken = 0
  let ended = false
  const write = (head: Buffer, outcome: Outcome<Uint8Array>): void => {
    if (ended) return
    const tooLarge = outcome.ok && outcome.value.length > FRAME_BYTES_MAX
    const result = tooLarge
      ? failed<Uint8Array>({
          code: 'FRAME_TOO_LARGE',
          bytes: outcome.value.length,
          bytesMax: FRAME_BYTES_MAX,
        })
      : outcome
    head[ID_BYTES] = result.ok ? OK : FAILED
    sendOn(stream, packFrame(result.ok ? result.value : encodeFailure(result.failure), head))
  }
  const onFrame = (frame: Uint8Array): void => {
    if (frame.length < ID_BYTES) return refuse()
    const head = Buffer.alloc(ID_BYTES + 1)
    head.set(frame.subarray(0, ID_BYTES))
    if (!counts.add(peer)) return write(head, failed({ code: 'PEER_BUSY', peer, what: 'requests' }))
    taken++
    let replied = false
    answer(frame.subarray(ID_BYTES), (outcome) => {
      if (replied) return
      replied = true
      if (!ended) {
        taken--
        counts.remove(peer)
      }
      write(head, outcome)
    })
  }
  const refuse = (): void => {
    blame('a malformed request')
    stream.abort(new Error('a malformed request'))
  }
  const end = (): void => {
    ended = true
    counts.remove(peer, taken)
    taken = 0
  }
  readFrames(stream, { onFrame, onBad: blame })
  stream.addEventListener('close', end, { once: true })
  stream.addEventListener('end', () => stream.abort(new Error('the requester closed the stream')), {
    once: true,
  })
}
