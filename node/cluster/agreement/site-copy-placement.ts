/**
 * The leader of a site's group places copies of its log on peers of two other sites. protocols/roles/copies.ts chooses
 * them.
 *
 *   each update       each peer that keeps a copy is reminded of it, because it may have lost its disk. While a copy is missing,
 *                     a few peers of other sites are asked for room: the same ones each time, by rendezvous hashing of site and
 *                     group, so that the copies of many sites are spread over all of them
 *                     The site's witness keeps a copy, too, and is reminded in the same way
 *   then              if the choice differs from the agreed one, it is proposed
 */
import type { Clock } from '../../../protocols/clock.ts'
import { answerOf } from '../../../protocols/codec.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { COPIES_ASKED_MAX, REQUEST_MS, SURVEY_QUIET_MS } from '../../../protocols/limits.ts'
import type { Done } from '../../../protocols/outcome.ts'
import { hashOf } from '../../../protocols/rendezvous.ts'
import { COPIES, chooseLogHolders, type Offer } from '../../../protocols/roles/copies.ts'
import { copyAnswer, copyAsk, PROTOCOL as COPY } from '../../../protocols/roles/copy-messages.ts'
import type { Transport } from '../../../protocols/transport.ts'
import { type Admitted, admittedById, admittedBySite } from '../../state/mesh-index.ts'
import { isRemoved } from '../../state/mesh.ts'
import { isLimited, isTrusted } from '../../state/access/site-rights.ts'
import { type Knowledge, uplinkOf } from './candidate-survey.ts'
import type { Agreement } from './agreement.ts'
import type { NodeConfig } from '../../base/config/node-config.ts'

type Ports = { readonly clock: Clock; readonly transport: Transport }
type Answer = ReturnType<typeof copyAnswer.decode> & {
  readonly atMs: number
  readonly incarnation: number | undefined
}

export const PLACE_COPIES_MS = 5_000
/**
 * How often a peer is asked about holding a copy of this site's log, and how long its answer is valid, unless the mesh
 * keeps idle traffic low.
 */
const ASK_MS = 30_000
const VALID_MS = 3 * ASK_MS

export class SiteCopyPlacement {
  readonly #agreement: Agreement
  readonly #config: NodeConfig
  readonly #reachability: Knowledge['reachability']
  readonly #ports: Ports
  readonly #answers = new Map<PeerId, Answer>()
  readonly #askedMs = new Map<PeerId, number>()
  #proposing = false

  constructor(
    agreement: Agreement,
    config: NodeConfig,
    reachability: Knowledge['reachability'],
    ports: Ports,
  ) {
    this.#agreement = agreement
    this.#config = config
    this.#reachability = reachability
    this.#ports = ports
  }

  /**
   * Asks the peers that hold copies of this site's log, and the candidates for that, and proposes new holders if
   * needed. It is called every PLACE_COPIES_MS.
   */
  update(): void {
    if (this.#agreement.site.role !== 'leader') {
      this.#answers.clear()
      this.#askedMs.clear()
      return
    }
    const nowMs = this.#ports.clock.nowMs()
    const { copies = [], witness } = this.#agreement.site.state
    const { site } = this.#config.identity
    const admitted = admittedById(this.#agreement.mesh.state.peers)
    const current = copies.filter(
      (peer) => (admitted.get(peer)?.site ?? site) !== site && isTrusted(this.#agreement.mesh.state, peer),
    )
    const reachable = current.filter((peer) => this.#reachability(peer).reachable && !this.#isResting(peer))
    const asked = reachable.length < COPIES ? this.#nearest(reachable.length > 0) : []
    for (const peer of this.#answers.keys())
      if (!current.includes(peer) && !asked.includes(peer) && peer !== witness) this.#answers.delete(peer)
    if (witness !== undefined) this.#keepWitness(witness, nowMs)
    for (const peer of new Set([...reachable, ...asked])) this.#ask(peer, current.includes(peer), nowMs)
    const offers = [...new Set([...current, ...asked])].flatMap((peer) => {
      const known = admitted.get(peer)
      return known === undefined ? [] : [this.#offer(known, nowMs)]
    })
    const uplink = uplinkOf(this.#config.raft.uplink, 'own')
    const holders = chooseLogHolders({ current, offers, self: this.#ports.transport.self, uplink })
    if (this.#proposing || holders.join() === copies.toSorted().join()) return
    this.#proposing = true
    this.#agreement.proposeSite({ kind: 'copies', peers: holders }, () => (this.#proposing = false))
  }

  /**
   * Reminds the witness to keep its copy of the site's log, or unsets a witness that has become ineligible. A removed
   * witness may rejoin the mesh in any site, and must not get its vote back.
   */
  #keepWitness(witness: PeerId, nowMs: number): void {
    const { state } = this.#agreement.mesh
    const site = state.peers[witness]?.site ?? ''
    if (isRemoved(state, witness) || site === this.#config.identity.site || isLimited(state, site))
      this.#agreement.proposeSite({ kind: 'site-witness' }, () => {})
    else if (this.#reachability(witness).reachable) this.#ask(witness, true, nowMs)
  }

  #offer({ peer, site, draining, metered }: Admitted, nowMs: number): Offer {
    const answer = this.#answers.get(peer)
    const isValid = answer !== undefined && (nowMs - answer.atMs < VALID_MS || this.#isSettled(peer))
    const { reachable, forMs } = this.#reachability(peer)
    const rttMs = this.#ports.transport.rttMs(peer)
    return {
      peer,
      site,
      uplink: uplinkOf(answer?.uplink ?? '', site),
      uptimeMs: answer?.uptimeMs ?? 0,
      power: answer?.power ?? 'mains',
      rttMs: rttMs === undefined ? {} : { [this.#ports.transport.self]: rttMs },
      draining: draining || this.#isResting(peer),
      metered,
      reachable,
      forMs,
      hasRoom: isValid && (answer.hasRoom || answer.keeps),
    }
  }

  /**
   * Returns one reachable peer from each of up to COPIES_ASKED_MAX other sites. Metered sites are included only if this
   * site's log has no copy elsewhere and no unmetered site has room for one.
   */
  #nearest(hasCopy: boolean): PeerId[] {
    const unmetered = this.#nearestOf(false)
    const isEnough = hasCopy || unmetered.some((peer) => this.#answers.get(peer)?.hasRoom !== false)
    return isEnough ? unmetered : [...unmetered, ...this.#nearestOf(true)]
  }

  #nearestOf(isMetered: boolean): PeerId[] {
    const ranked = <T>(all: readonly T[], nameOf: (each: T) => string): T[] =>
      all
        .map((each) => ({ each, rank: hashOf(`${this.#agreement.siteGroup} ${nameOf(each)}`) }))
        .sort((a, b) => a.rank - b.rank)
        .map(({ each }) => each)
    const sites = [...admittedBySite(this.#agreement.mesh.state.peers)]
    const nearest: PeerId[] = []
    for (const [site, peers] of ranked(sites, ([id]) => id)) {
      if (nearest.length === COPIES_ASKED_MAX) break
      if (site === this.#config.identity.site || peers[0]?.metered !== isMetered) continue
      if (isLimited(this.#agreement.mesh.state, site)) continue
      const able = peers.filter(
        ({ peer, draining }) => !draining && !this.#isResting(peer) && this.#reachability(peer).reachable,
      )
      const [first] = ranked(able, ({ peer }) => peer)
      if (first !== undefined) nearest.push(first.peer)
    }
    return nearest
  }

  #isResting(peer: PeerId): boolean {
    return this.#agreement.mesh.state.peers[peer]?.sleep !== undefined
  }

  /**
   * Returns whether a peer's last answer still holds: the mesh keeps idle traffic low, and the peer has not restarted
   * since it answered.
   */
  #isSettled(peer: PeerId): boolean {
    const { incarnation } = this.#reachability(peer)
    return incarnation !== undefined && this.#answers.get(peer)?.incarnation === incarnation
  }

  #ask(peer: PeerId, keeps: boolean, nowMs: number): void {
    const isKept = !keeps || this.#answers.get(peer)?.keeps === true
    const everyMs = isKept ? (this.#isSettled(peer) ? SURVEY_QUIET_MS : ASK_MS) : PLACE_COPIES_MS
    if (nowMs - (this.#askedMs.get(peer) ?? -Infinity) < everyMs) return
    this.#askedMs.set(peer, nowMs)
    const ask = { kind: keeps ? 'keep' : 'offer', group: this.#agreement.siteGroup } as const
    const { incarnation } = this.#reachability(peer)
    askLogHolder(this.#ports.transport, peer, ask, (answer) => {
      if (!answer.ok) return
      this.#answers.set(peer, { ...answer.value, incarnation, atMs: this.#ports.clock.nowMs() })
    })
  }
}

/** Asks a peer of another site about its copy of this site's log. */
export function askLogHolder(
  transport: Transport,
  peer: PeerId,
  ask: Parameters<typeof copyAsk.encode>[0],
  done: Done<ReturnType<typeof copyAnswer.decode>>,
): void {
  transport.request(peer, COPY, copyAsk.encode(ask), REQUEST_MS, (outcome) =>
    done(answerOf(copyAnswer, outcome)),
  )
}
