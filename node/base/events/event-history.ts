/**
 * Answers queries for events from this peer's journal and from its copies of other peers' journals. From the first
 * query on, the newest events are kept in memory. Until then the class keeps nothing, and does not load the journal's
 * libraries.
 */
import type { Clock } from '../../../protocols/clock.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import type { JournalPosition } from '../../../protocols/journal/messages.ts'
import { NEWS_ENTRIES_MAX } from '../../../protocols/limits.ts'
import { must, type Outcome } from '../../../protocols/outcome.ts'
import type { Transport } from '../../../protocols/transport.ts'
import type { Journal, JournalCopies, JournalEntry, JournalQuery } from '../../../storage/journal.ts'
import { setNewest } from '../collections.ts'
import { attempt, Branch, parallel, type Routine, Runner, suspend, waitFor } from '../routine.ts'
import type { EventLog } from './event-log.ts'
import {
  afterTime,
  isEnd,
  isSame,
  journalKey,
  OTHERS,
  type Position,
  positionIn,
  positionOf,
  type Positions,
} from './positions.ts'
import { eventOf, inOrder, merged, type PeerEvent, RecentEvents } from './recent-events.ts'

export type EventQuery = {
  /** The present time. Events that a wrong clock has dated long after it count as the oldest. */
  readonly nowMs?: number
  /** The cache key of the `wanted` filter. Queries with the same key must select the same events. */
  readonly key: string
  readonly limit: number
  readonly sinceMs: number
  readonly wanted: (event: PeerEvent) => boolean
}

type NewsQuery = {
  readonly limit: number
  readonly wanted: (event: PeerEvent) => boolean
  /** The keys of the journals to read. Without it, all journals are read. */
  readonly only?: ReadonlySet<string> | undefined
}
export type News<Event = PeerEvent> = {
  readonly events: readonly Event[]
  readonly positions: Positions
  /** False if more events are available than this answer contains. */
  readonly isWhole: boolean
}

type CopyPosition = Pick<JournalPosition, 'boot' | 'next'>

type Ports = {
  readonly clock: Clock
  readonly transport: Pick<Transport, 'self' | 'connected' | 'watch'>
  readonly journal: Pick<Journal, 'tail'>
  readonly copies?: Pick<JournalCopies, 'list' | 'tail'>
  readonly events: Pick<EventLog, 'watch'>
}

/**
 * The number of entries read from each journal at the first query. Each start of a peer has its entries in a separate
 * folder, which takes 30 ms to open.
 */
const FIRST_ENTRIES = 256
const timeOf = ({ entry }: PeerEvent): number => entry.atMs
/** The number of queries whose older events are cached, because programs repeat the same query. */
const OLDER_KEPT = 4

export class EventHistory {
  readonly #ports: Ports
  readonly #runner: Runner
  /** For each other peer, the time up to which the local copy of its journal is known to be complete. */
  readonly #copied = new Map<PeerId, number>()
  /** Caches the events that were read from the journals for queries that reach further back than the events in memory. */
  readonly #older = new Map<string, readonly PeerEvent[]>()
  #olderUntilMs = 0
  /** The last event of each journal here. */
  readonly #newest = new Map<PeerId, PeerEvent>()
  readonly #learned = new Map<PeerId, CopyPosition>()
  /** For each peer whose journal was replaced, the time of the newest event known from the old journal. */
  readonly #knownMs = new Map<PeerId, number>()
  /**
   * For each journal, the last query that found nothing. Clients that follow events repeat their queries, so this
   * avoids reading the journal again.
   */
  readonly #nothingAfter = new Map<PeerId, string>()
  #recent: RecentEvents | undefined
  #loading: Branch<RecentEvents> | undefined
  /** The events that happen while the journals are read. */
  #fresh: PeerEvent[] | undefined

  constructor(ports: Ports) {
    this.#ports = ports
    this.#runner = new Runner(ports.clock)
    const { clock, events, transport } = ports
    events.watch((entry) => this.#add(eventOf(transport.self, entry)))
    // When a peer disconnects, the copy of its journal counts as complete up to that time, because its events were
    // arriving within seconds.
    transport.watch((peer, up) => {
      if (!up && this.#copied.has(peer)) this.#copied.set(peer, clock.wallMs())
    })
  }

  /**
   * Adds the entries that have arrived from another peer's journal, after which the copy ends at `boot` and `next`.
   * Known entries are skipped, because a damaged copy is sent again.
   */
  learn(peer: PeerId, entries: readonly JournalEntry[], { boot, next }: CopyPosition): void {
    this.#copied.set(peer, this.#ports.clock.wallMs())
    const before = this.#learned.get(peer) ?? { boot: -1, next: 0 }
    const isSameBoot = boot === before.boot
    if (boot < before.boot || (isSameBoot && next <= before.next)) return
    this.#learned.set(peer, { boot, next })
    const fresh = isSameBoot ? entries.slice(before.next - next) : entries
    const knownMs = this.#knownMs.get(peer) ?? -1
    for (const entry of fresh) if (entry.atMs > knownMs) this.#add(eventOf(peer, entry))
  }

  /**
   * Forgets the position in a peer's journal after the peer has replaced the journal. The new journal begins with
   * entries of the old journal, which `learn` then skips.
   */
  forget(peer: PeerId): void {
    this.#learned.delete(peer)
    const newest = this.#newest.get(peer)
    if (newest !== undefined) this.#knownMs.set(peer, newest.entry.atMs)
  }

  /**
   * Returns the time up to which the copy of a peer's journal is complete. Returns undefined for this peer, for a
   * connected peer, and if there is no copy.
   */
  copiedMs(peer: PeerId): number | undefined {
    return this.#ports.transport.connected().includes(peer) ? undefined : this.#copied.get(peer)
  }

  /**
   * Returns the recent events, which the first call reads from the journals. After that call, `copied` lists all
   * copies.
   */
  load(): Routine<RecentEvents> {
    this.#loading ??= new Branch(this.#runner, this.#readRecent())
    return this.#loading.join()
  }

  /** Returns the peers whose journals this peer has copies of. */
  copied(): PeerId[] {
    return [...this.#copied.keys()]
  }

  /** Returns the newest events that match, in the order in which they happened. */
  *find(query: EventQuery): Routine<PeerEvent[]> {
    const { limit, nowMs, sinceMs, wanted } = query
    const recent = yield* this.load()
    const matching = recent.all().filter((event) => event.entry.atMs >= sinceMs && wanted(event))
    const found = inOrder(matching, nowMs)
    const whole = found.filter(({ entry }) => entry.atMs >= recent.wholeSinceMs)
    if (whole.length >= limit || sinceMs >= recent.wholeSinceMs) return found.slice(-limit)
    const older = yield* this.#findOlder(query, recent.wholeSinceMs)
    const once = new Map([...older, ...found].map((event) => [event.id, event]))
    return inOrder([...once.values()], nowMs).slice(-limit)
  }

  *#findOlder(query: EventQuery, untilMs: number): Routine<readonly PeerEvent[]> {
    const { key, limit, nowMs, sinceMs, wanted } = query
    if (untilMs !== this.#olderUntilMs) this.#older.clear()
    this.#olderUntilMs = untilMs
    const name = `${sinceMs} ${limit} ${key}`
    const known = this.#older.get(name)
    if (known !== undefined) return known
    const journals = yield* this.#read(limit, { sinceMs }, wanted)
    const older = inOrder(journals.flat(), nowMs).slice(-limit)
    if (untilMs === this.#olderUntilMs) setNewest(this.#older, name, older, OLDER_KEPT)
    return older
  }

  /**
   * Returns the events after the given positions, keeping each journal's order. The result may be partial. It costs
   * nothing to ask for a journal that ends at its position, or that has less than the follower knows.
   */
  *news(positions: Positions, { limit, only, wanted }: NewsQuery): Routine<News> {
    const recent = yield* this.load()
    const peers = [this.#ports.transport.self, ...this.#copied.keys()]
    const lists: PeerEvent[][] = []
    const next = new Map(positions)
    let left = limit
    let isWhole = true
    for (const peer of peers) {
      const key = journalKey(peer)
      const position = positions.get(key) ?? positions.get(OTHERS)
      const newest = this.#newest.get(peer)
      if (newest === undefined || position === undefined || only?.has(key) === false) continue
      const entries = yield* this.#after(peer, position, recent)
      const list: PeerEvent[] = []
      for (const event of entries) {
        if (left === 0) break
        next.set(key, positionOf(event))
        if (!wanted(event)) continue
        list.push(event)
        left--
      }
      lists.push(list)
      if (isEnd(position)) next.set(key, positionOf(newest))
      const last = next.get(key)
      if (entries.length > 0 && (last === undefined || !isSame(last, positionOf(newest)))) isWhole = false
    }
    return { events: merged(lists, timeOf), positions: next, isWhole }
  }

  *#after(peer: PeerId, position: Position, recent: RecentEvents): Routine<readonly PeerEvent[]> {
    const newest = this.#newest.get(peer)
    if (newest === undefined || isEnd(position) || isSame(positionOf(newest), position)) return []
    const own = recent.all().filter((event) => event.peer === peer)
    const at = own.findIndex((event) => isSame(positionOf(event), position))
    if (at >= 0) return own.slice(at + 1)
    const question = `${position.atMs} ${position.n} ${newest.id}`
    if (this.#nothingAfter.get(peer) === question) return []
    let isFound = false
    const after = (entry: JournalEntry): boolean =>
      (isFound ||= isSame(positionOf({ id: '', peer, entry }), position))
    let events = yield* this.#tail(peer, NEWS_ENTRIES_MAX, { after })
    if (!isFound) {
      // The last journal entry that the following client has seen was not found, so entries are selected by time. The
      // journal has dropped that entry or lost it in a power cut, or the follower is ahead of this copy.
      const wanted = ({ atMs }: JournalEntry): boolean => atMs > position.atMs
      events = yield* this.#tail(peer, NEWS_ENTRIES_MAX, { after: () => false, wanted })
    }
    if (events.length === 0) this.#nothingAfter.set(peer, question)
    return events
  }

  /**
   * Returns the journal positions of a client that follows events and has seen the event with this id, and all events
   * that reached this peer before it.
   */
  *positionsAfter(id: string): Routine<Positions> {
    const recent = yield* this.load()
    const all = recent.all()
    const last = all.findIndex((event) => event.id === id)
    const seen = positionIn(id)
    const positions = new Map([[OTHERS, afterTime(seen.atMs)]])
    if (last >= 0)
      for (const [at, event] of all.entries()) {
        const key = journalKey(event.peer)
        if (at <= last) positions.set(key, positionOf(event))
        else if (!positions.has(key)) positions.set(key, afterTime(event.entry.atMs - 1))
      }
    positions.set(id.slice(id.lastIndexOf('-') + 1), seen)
    return positions
  }

  /**
   * Calls `follower` for each event that this peer learns of from now on.
   *
   * @returns A function that ends the subscription.
   */
  follow(follower: (event: PeerEvent) => void): () => void {
    let end: (() => void) | undefined
    let isOver = false
    this.#runner.run(this.load(), (recent) => {
      if (!isOver) end = must(recent).follow(follower)
    })
    return () => {
      isOver = true
      end?.()
    }
  }

  #add(event: PeerEvent): void {
    this.#newest.set(event.peer, event)
    this.#fresh?.push(event)
    this.#recent?.add(event)
  }

  *#readRecent(): Routine<RecentEvents> {
    this.#fresh = []
    const { copies } = this.#ports
    const listed =
      copies &&
      (yield* attempt(waitFor<readonly { peer: PeerId; atMs: number }[]>((done) => copies.list(done))))
    for (const { peer, atMs } of listed?.ok ? listed.value : [])
      if (!this.#copied.has(peer)) this.#copied.set(peer, atMs)
    const journals = yield* this.#read(FIRST_ENTRIES, {})
    const recent = new RecentEvents()
    for (const events of journals)
      if (events.length === FIRST_ENTRIES) recent.missesBefore(events[0]?.entry.atMs ?? 0)
    for (const event of merged(journals, timeOf)) recent.add(event)
    for (const events of journals) {
      const newest = events.at(-1)
      if (newest !== undefined && !this.#newest.has(newest.peer)) this.#newest.set(newest.peer, newest)
    }
    for (const event of this.#fresh) recent.add(event)
    this.#recent = recent
    this.#fresh = undefined
    return recent
  }

  /** Reads the newest matching events of each journal in turn. A journal that cannot be read yields no events. */
  *#read(
    limit: number,
    query: JournalQuery,
    wanted: EventQuery['wanted'] = () => true,
  ): Routine<PeerEvent[][]> {
    const peers = [this.#ports.transport.self, ...this.#copied.keys()]
    // A journal calls the filter outside this routine, so a bug in the filter is thrown here afterwards.
    let bug: unknown
    const isWanted = (peer: PeerId) => (entry: JournalEntry) => {
      try {
        return wanted(eventOf(peer, entry))
      } catch (error) {
        bug ??= error
        return false
      }
    }
    const read = (peer: PeerId) => this.#tail(peer, limit, { ...query, wanted: isWanted(peer) })
    const journals = yield* parallel(peers, read, 1)
    if (bug !== undefined) throw bug
    return journals
  }

  *#tail(peer: PeerId, limit: number, query: JournalQuery): Routine<PeerEvent[]> {
    const { copies, journal, transport } = this.#ports
    const read = yield* suspend<Outcome<JournalEntry[]>>((resume) =>
      peer === transport.self ? journal.tail(limit, resume, query) : copies?.tail(peer, limit, resume, query),
    )
    return read.ok ? read.value.map((entry) => eventOf(peer, entry)) : []
  }
}
