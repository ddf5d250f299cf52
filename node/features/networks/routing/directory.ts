/**
 * Distributes the NICs of all hosts by gossip, in versioned lists called pages (protocols/cards/). Every peer of a mesh
 * with networks takes part, because hosts that share a network are seldom gossip neighbours. The protocol needs no
 * leader, and sends nothing while nothing changes.
 *
 * A host accepts a newer version of its own page from other peers like any other page, and its next announcement
 * replaces that version. So neither a restored data folder nor a clock that was set back leaves outdated NICs in force.
 */
import type { Broadcast, Verdict } from '../../../../protocols/broadcast.ts'
import {
  cardsAnswer,
  cardsAsk,
  cardsPage,
  cardsTopic,
  type Claim,
  PROTOCOL,
  VERSION_MAX,
} from '../../../../protocols/cards/messages.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import { answerOf } from '../../../../protocols/codec.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { CARD_PAGES, CARDS_OF_PAGE_MAX, COMPARE_MS } from '../../../../protocols/limits.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { hashOf } from '../../../../protocols/rendezvous.ts'
import type { Transport } from '../../../../protocols/transport.ts'
import type { Identity } from '../../../../storage/records.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import { Tasks } from '../../../base/tasks.ts'
import { checksumsOf, difference, type HeldPage, keyOf, type Pages } from './pages.ts'

/**
 * The timeout for comparing the known lists of NICs with another peer, which allows for the largest answer at 0.5
 * Mbit/s.
 */
const ANSWER_MS = 12_000
/**
 * The delay before the known lists of NICs are compared with other peers, so that several repairs or new connections in
 * a row cause only one comparison.
 */
const SOON_MS = 200

type Ports = { readonly broadcast: Broadcast; readonly clock: Clock; readonly transport: Transport }

type Dependencies = {
  /**
   * Returns the peers with which this peer compares its pages, the hosts' versioned lists of NICs. The neighbours of
   * all peers together connect the whole mesh.
   */
  neighbours(): readonly PeerId[]
  isAdmitted(peer: PeerId): boolean
  /** Called when a new list of a host's NICs has arrived from another peer. */
  learned(): void
}

export class Directory {
  readonly #identity: Identity
  readonly #ports: Ports
  readonly #deps: Dependencies
  readonly #tasks: Tasks
  readonly #pages: Map<string, HeldPage>
  readonly #asking = new SingleFlight()
  /** The value of `changes` at the last comparison of the NIC lists with each connected peer. */
  readonly #compared = new Map<PeerId, number>()
  /**
   * The connected peers whose checksums of the NIC lists differed from this peer's, and from which this peer still has
   * to fetch those lists.
   */
  readonly #owed = new Set<PeerId>()
  #changes = 0
  #isStarted = false

  constructor(identity: Identity, ports: Ports, deps: Dependencies, stored: Pages) {
    this.#identity = identity
    this.#ports = ports
    this.#deps = deps
    this.#tasks = new Tasks(ports.clock)
    this.#pages = new Map(stored)
    ports.transport.serve(PROTOCOL, { request: (from, frame, reply) => reply(ok(this.#answer(from, frame))) })
  }

  get pages(): Pages {
    return this.#pages
  }

  /** A counter that rises whenever `pages` changes. */
  get changes(): number {
    return this.#changes
  }

  /** Starts the gossip. Call it once the mesh has a network. Further calls do nothing. */
  start(): void {
    if (this.#isStarted) return
    this.#isStarted = true
    const { broadcast, transport } = this.#ports
    broadcast.subscribe(cardsTopic(this.#identity.mesh), (from, frame) => this.#receive(frame, from))
    transport.watch((peer, up) => {
      this.#compared.delete(peer)
      this.#owed.delete(peer)
      if (up) this.#tasks.soon('connected', SOON_MS, () => this.compare(peer))
    })
    this.#tasks.every(COMPARE_MS, () => this.#compareAll(), SOON_MS)
  }

  stop(): void {
    this.#tasks.stop()
  }

  announced(): Claim[] {
    const { peer: host } = this.#identity
    return Array.from(
      { length: CARD_PAGES },
      (_, number) => this.#pages.get(keyOf({ host, number }))?.claims ?? [],
    ).flat()
  }

  /** Publishes those of this host's lists of NICs (pages) whose content differs from their last known version. */
  announce(all: readonly Claim[]): void {
    const { mesh, peer: host, siteName: site } = this.#identity
    const byPage = Map.groupBy(all, ({ vm }) => hashOf(vm) % CARD_PAGES)
    for (let number = 0; number < CARD_PAGES; number++) {
      const claims = byPage.get(number)?.slice(0, CARDS_OF_PAGE_MAX) ?? []
      const last = this.#pages.get(keyOf({ host, number }))
      const encode = (version: number): Uint8Array =>
        cardsPage.encode({ host, number, version, site, claims })
      if (last === undefined ? claims.length === 0 : Buffer.compare(encode(last.version), last.frame) === 0)
        continue
      const next = Math.max((last?.version ?? 0) + 1, Math.floor(this.#ports.clock.wallMs()))
      const frame = encode(Math.min(VERSION_MAX, next))
      this.#keep({ ...cardsPage.decode(frame), frame })
      this.#ports.broadcast.publish(cardsTopic(mesh), frame)
    }
  }

  /**
   * Drops the NIC lists (pages) of removed peers. It also causes a new comparison, which fetches the pages of new peers
   * that were ignored before their admission.
   */
  peersChanged(): void {
    for (const [key, { host }] of this.#pages) if (!this.#deps.isAdmitted(host)) this.#pages.delete(key)
    this.#changes++
  }

  /**
   * Compares the checksums of the hosts' lists of NICs (pages) with a connected peer, and fetches the pages that
   * differ. Unless `isReturn` is set, that peer then does the same in the other direction.
   */
  compare(peer: PeerId, isReturn = false, after = ''): void {
    const { transport } = this.#ports
    if (this.#tasks.isStopped || transport.path(peer) === undefined) return
    this.#asking.run(peer, (done) => {
      const changes = this.#changes
      if (after === '') this.#owed.delete(peer)
      const ask = cardsAsk.encode({ checksums: checksumsOf(this.#pages), after, isReturn })
      transport.request(peer, PROTOCOL, ask, ANSWER_MS, (outcome) => {
        done()
        const answer = answerOf(cardsAnswer, outcome)
        if (!answer.ok && answer.failure.code !== 'UNSUPPORTED') return void this.#owed.add(peer)
        if (!isReturn) this.#compared.set(peer, changes)
        if (!answer.ok) return
        const { next = '', pages } = answer.value
        const before = this.#changes
        for (const frame of pages) this.#receive(frame)
        if (next > after) this.compare(peer, true, next)
        // This peer next compares its lists of NICs with its neighbours' lists, because the neighbours probably also
        // lack the updates that gossip has not delivered to this peer.
        if (this.#changes !== before) this.#tasks.soon('repaired', SOON_MS, () => this.#compareAll())
      })
    })
  }

  #compareAll(): void {
    for (const peer of this.#deps.neighbours())
      if (this.#compared.get(peer) !== this.#changes) this.compare(peer)
    for (const peer of this.#owed) this.compare(peer, true)
  }

  #answer(from: PeerId, frame: Uint8Array): Uint8Array {
    const { after, checksums, isReturn } = cardsAsk.decode(frame)
    const answer = difference(this.#pages, checksums, after)
    if (answer === undefined) this.#compared.set(from, this.#changes)
    else if (!isReturn) {
      this.#owed.add(from)
      this.compare(from, true)
    }
    return cardsAnswer.encode(answer ?? { pages: [] })
  }

  /**
   * Handles a received page of a host's list of NICs.
   * @param author The peer that has signed the page, if it came by gossip.
   */
  #receive(frame: Uint8Array, author?: PeerId): Verdict {
    const read = answerOf(cardsPage, ok(frame))
    if (!read.ok) return read.failure.code === 'UNSUPPORTED' ? 'ignore' : 'reject'
    const page = read.value
    if (author !== undefined && page.host !== author) return 'reject'
    const newer = page.version - (this.#pages.get(keyOf(page))?.version ?? -1)
    if (newer < 0 || !this.#deps.isAdmitted(page.host)) return 'ignore'
    // A direct comparison with another peer has already delivered this version of the NIC list. The message is still
    // accepted, so that gossip forwards it to other peers.
    if (newer === 0) return 'accept'
    // The frame is copied, because a view would keep the buffer of many messages alive.
    this.#keep({ ...page, frame: new Uint8Array(frame) })
    this.#deps.learned()
    return 'accept'
  }

  #keep(page: HeldPage): void {
    this.#pages.set(keyOf(page), page)
    this.#changes++
  }
}
