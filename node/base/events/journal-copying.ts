/**
 * Copies the journal of this peer to others, so that what happened on a dead host can still be read: to the peers of
 * its site, or JOURNAL_HOLDERS_MAX of them, and to one peer of another site. It also stores copies of other peers'
 * journals.
 *
 *   an event, or a holder that connects ──SEND_MS──▶ ask the holder where its copy is, again after a lost connection
 *                                                 ──▶ a page, and a pause by its size, until the copy has everything
 *
 * While nothing happens nothing is sent, and no timer runs. Peers that do not serve the protocol are left out until
 * they connect again.
 */
import { hashOf, weightOf } from '../../../protocols/rendezvous.ts'
import type { Clock } from '../../../protocols/clock.ts'
import { answerOf } from '../../../protocols/codec.ts'
import type { Code } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import {
  journalAnswer,
  journalAsk,
  type JournalPosition,
  PROTOCOL,
} from '../../../protocols/journal/messages.ts'
import { JOURNAL_COPY_BYTES_PER_S, JOURNAL_HOLDERS_MAX } from '../../../protocols/limits.ts'
import { type Done, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Transport } from '../../../protocols/transport.ts'
import type { CopyState, Journal, JournalCopies, JournalEntry } from '../../../storage/journal.ts'
import { Tasks } from '../tasks.ts'
import type { EventLog } from './event-log.ts'

/** The delay before new events are sent, so that events with the same cause are sent together. */
const SEND_MS = 2_000
/**
 * The delay from a peer's start until it first copies its journal to other peers. The peer has other work then, and
 * loading the journal's libraries takes 0.2 s of CPU.
 */
const START_MS = 30_000
/**
 * The timeout for the answer of a peer that holds a copy of this journal. It allows for sending a page of entries over
 * a slow, shared link.
 */
const ANSWER_MS = 30_000
const AGAIN_MS = 60_000
/**
 * The failures that are not retried, because sending the same page of journal entries would fail again. They come from
 * older releases, and from a peer whose copy of this journal does not match it.
 */
const REFUSALS: ReadonlySet<string> = new Set<Code>(['UNSUPPORTED', 'FRAME_INVALID', 'INTERNAL'])

type Holder = {
  /**
   * Where the holder's copy of this peer's journal ends. It is undefined until the holder has answered, and `none` if
   * the holder has no copy yet.
   */
  position: JournalPosition | 'none' | undefined
  isBusy: boolean
  isUnable: boolean
}

type Ports = {
  readonly clock: Clock
  readonly transport: Pick<Transport, 'self' | 'connected' | 'request' | 'serve' | 'watch'>
  readonly journal: Pick<Journal, 'head' | 'page'>
  readonly copies: Pick<JournalCopies, 'add' | 'position'>
  readonly events: Pick<EventLog, 'watch'>
}

type Dependencies = {
  /** Returns the other peers of this peer's site. */
  near(): readonly PeerId[]
  /** Returns the reachable peers at other sites that may keep a copy of this journal. */
  far(): readonly PeerId[]
  /**
   * Receives the peers that were chosen to hold copies of this journal, so that the peer can stay connected to them. A
   * dial for each event would cost more.
   */
  chose?(peers: readonly PeerId[]): void
  /** Called when entries of another peer's journal have arrived. */
  learned(peer: PeerId, entries: readonly JournalEntry[], position: JournalPosition): void
  /** Called when a peer's journal turns out not to be the journal that was copied here. */
  replaced(peer: PeerId, why: string): void
}

export class JournalCopying {
  readonly #ports: Ports
  readonly #deps: Dependencies
  readonly #tasks: Tasks
  readonly #holders = new Map<PeerId, Holder>()
  #startedMs = 0
  #isRunning = false

  constructor(ports: Ports, deps: Dependencies) {
    this.#ports = ports
    this.#deps = deps
    this.#tasks = new Tasks(ports.clock)
    ports.events.watch(() => this.#soon())
    ports.transport.watch((peer, up, isUnused) => {
      if (isUnused) return
      if (!up) this.#holders.delete(peer)
      this.#soon()
    })
    ports.transport.serve(PROTOCOL, { request: (from, frame, reply) => this.#take(from, frame, reply) })
  }

  start(): void {
    this.#isRunning = true
    this.#startedMs = this.#ports.clock.nowMs()
    this.#soon()
  }

  stop(): void {
    this.#isRunning = false
    this.#tasks.stop()
  }

  /**
   * Chooses again which peers hold copies of this peer's event journal. Call it when the set of peers that may keep a
   * copy has changed.
   */
  chooseAgain(): void {
    this.#soon()
  }

  #soon(): void {
    if (!this.#isRunning) return
    const sinceStartMs = this.#ports.clock.nowMs() - this.#startedMs
    this.#tasks.soon('send', Math.max(SEND_MS, START_MS - sinceStartMs), () => {
      const chosen = this.#chosen()
      this.#deps.chose?.(chosen)
      for (const peer of chosen) this.#send(peer)
    })
  }

  #chosen(): PeerId[] {
    const { transport } = this.#ports
    const near = new Set(this.#deps.near())
    const able = (peers: readonly PeerId[], isNear: boolean): PeerId[] =>
      byWeight(
        transport.self,
        peers.filter((peer) => near.has(peer) === isNear && this.#holders.get(peer)?.isUnable !== true),
      )
    return [
      ...able(transport.connected(), true).slice(0, JOURNAL_HOLDERS_MAX),
      ...able(this.#deps.far(), false).slice(0, 1),
    ]
  }

  #send(peer: PeerId): void {
    const holder = this.#holders.get(peer) ?? { position: undefined, isBusy: false, isUnable: false }
    this.#holders.set(peer, holder)
    if (holder.isBusy || holder.isUnable) return
    holder.isBusy = true
    const { position } = holder
    if (position === undefined)
      return this.#ports.journal.head((outcome) =>
        this.#ask(peer, holder, outcome.ok && outcome.value !== undefined ? { head: outcome.value } : {}),
      )
    this.#ports.journal.page(position === 'none' ? undefined : position, (outcome) => {
      if (outcome.ok && outcome.value !== undefined) return this.#ask(peer, holder, { page: outcome.value })
      // Nothing is sent, because the other peer's copy of the journal is complete, or the journal could not be read.
      // The code that reads the journal reports that error.
      holder.isBusy = false
    })
  }

  #ask(peer: PeerId, holder: Holder, question: Parameters<typeof journalAsk.encode>[0]): void {
    const { page } = question
    const frame = journalAsk.encode(question)
    this.#ports.transport.request(peer, PROTOCOL, frame, ANSWER_MS, (outcome) => {
      if (!this.#isRunning || this.#holders.get(peer) !== holder) return
      const pauseMs = this.#answered(holder, page, answerOf(journalAnswer, outcome))
      if (pauseMs === undefined) return this.#soon()
      this.#tasks.after(pauseMs, () => {
        holder.isBusy = false
        // After a failure the peers that hold copies of this journal are chosen again, because the transport does not
        // report the loss of a peer that was never connected.
        if (!outcome.ok && !this.#chosen().includes(peer)) this.#soon()
        else if (this.#holders.get(peer) === holder) this.#send(peer)
      })
    })
  }

  /**
   * Handles the answer of a peer that keeps a copy of this peer's journal. Returns the pause before the next page of
   * entries, or undefined if that peer cannot keep the journal.
   */
  #answered(
    holder: Holder,
    page: Uint8Array | undefined,
    outcome: Outcome<ReturnType<typeof journalAnswer.decode>>,
  ): number | undefined {
    const before = holder.position
    if (outcome.ok) {
      holder.position = outcome.value.position ?? 'none'
      const isStuck = page !== undefined && isSame(before, holder.position)
      if (!isStuck) return ((page?.length ?? 0) / JOURNAL_COPY_BYTES_PER_S) * 1_000
    } else if (!REFUSALS.has(outcome.failure.code)) return AGAIN_MS
    holder.isUnable = true
    holder.isBusy = false
    return undefined
  }

  #take(from: PeerId, frame: Uint8Array, reply: Done<Uint8Array>): void {
    const { copies } = this.#ports
    const { head, page } = journalAsk.decode(frame)
    const tell = ({ position, replaced }: CopyState): void => {
      if (replaced !== undefined) this.#deps.replaced(from, replaced)
      reply(ok(journalAnswer.encode(position === undefined ? {} : { position })))
    }
    if (page === undefined)
      return copies.position(from, head, (outcome) => (outcome.ok ? tell(outcome.value) : reply(outcome)))
    copies.add(from, page, (outcome) => {
      if (!outcome.ok) return reply(outcome)
      const { entries, position } = outcome.value
      if (position !== undefined) this.#deps.learned(from, entries, position)
      tell(outcome.value)
    })
  }
}

/**
 * Sorts the candidates for keeping the journal of `owner` by rendezvous hashing, so that peers that know the same
 * candidates agree on the holders.
 */
export function byWeight(owner: PeerId, candidates: readonly PeerId[]): PeerId[] {
  const key = hashOf(`journal ${owner}`)
  const weights = new Map(candidates.map((peer) => [peer, weightOf(hashOf(peer), key)]))
  return candidates.toSorted((a, b) => (weights.get(b) ?? 0) - (weights.get(a) ?? 0))
}

function isSame(a: Holder['position'], b: Holder['position']): boolean {
  if (typeof a !== 'object' || typeof b !== 'object') return a === b
  return a.boot === b.boot && a.next === b.next
}
