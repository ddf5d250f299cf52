/**
 * The leader of a site's group places copies of its log on peers of two other sites. protocols/roles/copies.ts chooses
 * them.
 *
 *   every UPDATE_MS   each peer that keeps a copy is reminded of it, because it may have lost its disk. While a copy is missing,
 *                     a few peers of other sites are asked for room: the same ones each time, by rendezvous hashing of site and
 *                     group, so that the copies of many sites are spread over all of them
 *   then              if the choice differs from the agreed one, it is proposed
 */
import type { Clock } from '../../protocols/clock.ts'
import { answerOf } from '../../protocols/codec.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { COPIES_ASKED_MAX, REQUEST_MS } from '../../protocols/limits.ts'
import { hashOf } from '../../protocols/rendezvous.ts'
import type { Done } from '../../protocols/outcome.ts'
import { COPIES, keepersOf, type Offer } from '../../protocols/roles/copies.ts'
import { copyAnswer, copyAsk, PROTOCOL as COPY } from '../../protocols/roles/copy-messages.ts'
import type { Transport } from '../../protocols/transport.ts'
import type { SiteCommand } from '../state/site-machine.ts'
import type { SiteState } from '../state/site.ts'
import { type Admitted, admittedById, admittedBySite } from '../state/mesh-index.ts'
import type { MeshState } from '../state/mesh.ts'
import type { Knowledge } from './candidate-survey.ts'
import type { Group } from '../raft/group.ts'
import { Tasks } from '../base/tasks.ts'

type Dependencies = Pick<Knowledge, 'reachability'> & {
  /** The id of this peer's site. */
  readonly site: string
  peers(): MeshState['peers']
  /** The uplink of this peer; empty for its site's own. */
  readonly uplink: string
  propose(command: SiteCommand, done: Done<unknown>): void
}

type Answer = ReturnType<typeof copyAnswer.decode> & { readonly atMs: number }

const UPDATE_MS = 5_000
/** How often a peer is asked, and how long its answer is valid. */
const ASK_MS = 30_000
const VALID_MS = 3 * ASK_MS

export class SiteCopyPlacement {
  readonly #group: Pick<Group<SiteState, SiteCommand>, 'name' | 'role' | 'state'>
  readonly #deps: Dependencies
  readonly #clock: Clock
  readonly #transport: Transport
  readonly #tasks: Tasks
  readonly #answers = new Map<PeerId, Answer>()
  readonly #askedMs = new Map<PeerId, number>()
  #proposing = false

  constructor(
    group: Pick<Group<SiteState, SiteCommand>, 'name' | 'role' | 'state'>,
    deps: Dependencies,
    { clock, transport }: { readonly clock: Clock; readonly transport: Transport },
  ) {
    this.#group = group
    this.#deps = deps
    this.#clock = clock
    this.#transport = transport
    this.#tasks = new Tasks(clock)
  }

  start(): void {
    this.#tasks.nowAndEvery(UPDATE_MS, () => this.#update())
  }

  stop(): void {
    this.#tasks.stop()
  }

  #update(): void {
    if (this.#group.role !== 'leader') {
      this.#answers.clear()
      this.#askedMs.clear()
      return
    }
    const nowMs = this.#clock.nowMs()
    const { copies = [] } = this.#group.state
    const { site } = this.#deps
    const admitted = admittedById(this.#deps.peers())
    const current = copies.filter((peer) => (admitted.get(peer)?.site ?? site) !== site)
    const reachable = current.filter((peer) => this.#deps.reachability(peer).reachable)
    const asked = reachable.length < COPIES ? this.#nearest() : []
    for (const peer of this.#answers.keys())
      if (!current.includes(peer) && !asked.includes(peer)) this.#answers.delete(peer)
    for (const peer of new Set([...reachable, ...asked])) this.#ask(peer, current.includes(peer), nowMs)
    const offers = [...new Set([...current, ...asked])].flatMap((peer) => {
      const known = admitted.get(peer)
      return known === undefined ? [] : [this.#offer(known, nowMs)]
    })
    const uplink = uplinkOf(this.#deps.uplink, 'own')
    const keepers = keepersOf({ current, offers, self: this.#transport.self, uplink })
    if (this.#proposing || keepers.join() === copies.toSorted().join()) return
    this.#proposing = true
    this.#deps.propose({ kind: 'copies', peers: keepers }, () => {
      this.#proposing = false
    })
  }

  #offer({ peer, site, draining }: Admitted, nowMs: number): Offer {
    const answer = this.#answers.get(peer)
    const isValid = answer !== undefined && nowMs - answer.atMs < VALID_MS
    const { reachable, forMs } = this.#deps.reachability(peer)
    const rttMs = this.#transport.rttMs(peer)
    return {
      peer,
      site,
      uplink: uplinkOf(answer?.uplink ?? '', site),
      uptimeMs: answer?.uptimeMs ?? 0,
      power: answer?.power ?? 'mains',
      rttMs: rttMs === undefined ? {} : { [this.#transport.self]: rttMs },
      draining,
      reachable,
      forMs,
      hasRoom: isValid && (answer.hasRoom || answer.keeps),
    }
  }

  /** One reachable peer from each of COPIES_ASKED_MAX other sites. */
  #nearest(): PeerId[] {
    const ranked = <T>(all: readonly T[], nameOf: (each: T) => string): T[] =>
      all
        .map((each) => ({ each, rank: hashOf(`${this.#group.name} ${nameOf(each)}`) }))
        .sort((a, b) => a.rank - b.rank)
        .map(({ each }) => each)
    const sites = [...admittedBySite(this.#deps.peers())]
    const nearest: PeerId[] = []
    for (const [site, peers] of ranked(sites, ([id]) => id)) {
      if (nearest.length === COPIES_ASKED_MAX) break
      if (site === this.#deps.site) continue
      const able = peers.filter(({ peer, draining }) => !draining && this.#deps.reachability(peer).reachable)
      const [first] = ranked(able, ({ peer }) => peer)
      if (first !== undefined) nearest.push(first.peer)
    }
    return nearest
  }

  #ask(peer: PeerId, keeps: boolean, nowMs: number): void {
    const isKept = !keeps || this.#answers.get(peer)?.keeps === true
    const everyMs = isKept ? ASK_MS : UPDATE_MS
    if (nowMs - (this.#askedMs.get(peer) ?? -Infinity) < everyMs) return
    this.#askedMs.set(peer, nowMs)
    const ask = copyAsk.encode({ kind: keeps ? 'keep' : 'offer', group: this.#group.name })
    this.#transport.request(peer, COPY, ask, REQUEST_MS, (outcome) => {
      const answer = answerOf(copyAnswer, outcome)
      if (!answer.ok) return
      this.#answers.set(peer, { ...answer.value, atMs: this.#clock.nowMs() })
    })
  }
}

/** A peer that names no uplink uses its site's own. */
const uplinkOf = (named: string, site: string): string => (named === '' ? `site ${site}` : named)
