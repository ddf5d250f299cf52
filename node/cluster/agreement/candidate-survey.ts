/**
 * Collects the facts by which a group's leader chooses voters, from the members and from some other admitted peers. The
 * answers are samples and stay in memory. Only the resulting decision enters the log.
 */
import { answerOf } from '../../../protocols/codec.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import {
  CANDIDATES_ASKED_MAX,
  CANDIDATES_MAX,
  MEETING_MS,
  REQUEST_MS,
  ROLES_ROUND_TRIPS_MAX,
  SURVEY_QUIET_MS,
} from '../../../protocols/limits.ts'
import { membersOf, votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import type { Candidate } from '../../../protocols/roles/candidate.ts'
import { PROTOCOL as ROLES, rolesAnswer, rolesAsk } from '../../../protocols/roles/messages.ts'
import type { Transport } from '../../../protocols/transport.ts'
import type { Group } from '../raft/group.ts'
import type { Admitted } from '../../state/mesh-index.ts'

/** What this peer knows of other peers. */
export type Knowledge = {
  /** Peers that are admitted to the group. */
  peersOf(group: string): readonly Admitted[]
  isRemoved(peer: PeerId): boolean
  /**
   * Returns whether a peer is barred from voting: it belongs to a limited site, or to another site than the group's
   * without being its witness.
   */
  isOutsider(group: string, peer: PeerId): boolean
  witness(group: string, peer: PeerId): Candidate['witness']
  /** Returns whether the peer is asleep, or going to sleep. */
  isResting(group: string, peer: PeerId): boolean
  reachability(peer: PeerId): Reachability
}

/** Whether membership can reach a peer, and for how long that has been so. */
export type Reachability = {
  readonly reachable: boolean
  readonly forMs: number
  /**
   * The SWIM incarnation, set only for a peer at another site of a quiet mesh, which keeps idle traffic between sites
   * low. While it is unchanged the peer has not restarted, so its earlier answers stay valid.
   */
  readonly incarnation?: number
}

export type CandidateAnswer = Extract<ReturnType<typeof rolesAnswer.decode>, { kind: 'candidate' }>

/** Returns the name of a peer's uplink. A peer that names no uplink uses its site's default uplink. */
export const uplinkOf = (named: string, site: string): string => (named === '' ? `site ${site}` : named)

type Surveyed = Pick<Group<unknown, never>, 'name' | 'role' | 'status' | 'level' | 'known'>

/**
 * How often voters, and members that may soon vote, are asked how well they suit as voters. Other peers are asked every
 * ASK_OTHERS_MS.
 */
const ASK_MS = 5_000
const ASK_OTHERS_MS = 20_000
/**
 * How often a voter at another site is surveyed if the mesh keeps idle traffic low. It is still surveyed, because its
 * power supply and its round trips may change.
 */
const ASK_QUIET_MS = 3_600_000

export class CandidateSurvey {
  readonly answers = new Map<PeerId, CandidateAnswer>()
  readonly #group: Surveyed
  readonly #knowledge: Knowledge
  readonly #transport: Transport
  readonly #changed: () => void
  readonly #asking = new Set<PeerId>()
  /** When each peer was last asked, whether it answered or not. */
  readonly #askedMs = new Map<PeerId, number>()
  /** For each peer, the number of peers to which it was last asked to report round-trip times. */
  readonly #askedAbout = new Map<PeerId, number>()
  /**
   * For each peer, the SWIM incarnation under which it gave the leader's survey of candidate voters an answer that is
   * not likely to change.
   */
  readonly #settled = new Map<PeerId, number | undefined>()

  /** `changed` is called when a peer's answer differs from its previous answer in more than its measurements. */
  constructor(group: Surveyed, knowledge: Knowledge, transport: Transport, changed: () => void) {
    this.#group = group
    this.#knowledge = knowledge
    this.#transport = transport
    this.#changed = changed
  }

  /** Forgets all answers of the candidate voters, so that every peer is asked again at once. */
  clear(): void {
    this.answers.clear()
    this.#askedMs.clear()
    this.#askedAbout.clear()
    this.#settled.clear()
  }

  /**
   * Asks peers again for the facts by which voters are chosen, if their answers are too old. It asks the group's
   * members first, and a few peers at a time.
   */
  update(nowMs: number): void {
    const { configuration, progress } = this.#group.status()
    const members = new Set(membersOf(configuration).map(peerOf))
    // The Raft members that accept log entries. The leader's survey of candidate voters asks any other learner often,
    // because it may have lost its log and have a new member id.
    const isFed = new Set(
      progress.filter(({ state }) => state === 'replicate').map(({ peer }) => peerOf(peer)),
    )
    const voters = new Set(votersOf(configuration).map(peerOf))
    const spares = this.spares()
    for (const peer of this.answers.keys())
      if (!members.has(peer) && !spares.includes(peer)) this.answers.delete(peer)
    const pool = this.pool()
    // A site with a witness and fewer than three voters is surveyed often, because none of its VMs can fail over
    // automatically until it has three.
    const lacksVoters =
      voters.size < 3 &&
      [...members, ...spares].some((peer) => this.#knowledge.witness(this.#group.name, peer))
    for (const peer of [...members, ...spares]) {
      if (this.#asking.size >= CANDIDATES_ASKED_MAX) return
      const isUrgent = lacksVoters || (members.has(peer) && (voters.has(peer) || !isFed.has(peer)))
      // If there are new candidate voters since the peer was last asked, its round-trip times to them are missing.
      const isIncomplete = pool.length > (this.#askedAbout.get(peer) ?? 0)
      const { incarnation, reachable } = this.#knowledge.reachability(peer)
      const isSettled =
        incarnation !== undefined && this.#settled.get(peer) === incarnation && this.answers.has(peer)
      const isQuiet = isSettled && !isIncomplete && (!members.has(peer) || isFed.has(peer))
      const quietMs = voters.has(peer) ? ASK_QUIET_MS : SURVEY_QUIET_MS
      const everyMs = isQuiet ? quietMs : isUrgent || isIncomplete ? ASK_MS : ASK_OTHERS_MS
      const dueMs = (this.#askedMs.get(peer) ?? -Infinity) + everyMs
      if (peer === this.#transport.self || this.#asking.has(peer) || dueMs > nowMs) continue
      if (this.#transport.path(peer) === undefined && !reachable) continue
      this.#ask(peer, nowMs, incarnation)
    }
  }

  /** Returns reachable peers that are not members, from as many sites as possible; metered sites come last. */
  spares(): PeerId[] {
    const members = new Set(membersOf(this.#group.status().configuration).map(peerOf))
    const bySite = new Map<string, PeerId[]>()
    const admitted = this.#knowledge.peersOf(this.#group.name)
    // With three unmetered members and the feature level up to date, metered peers are skipped. They would get no vote
    // and have no level to report, so each new leader would dial them for nothing.
    const skipsMetered =
      this.#group.level >= this.#group.known &&
      admitted.filter(({ metered, peer }) => !metered && members.has(peer)).length >= 3
    for (const { metered, peer, site } of admitted.toSorted(
      (a, b) => Number(a.metered) - Number(b.metered),
    )) {
      if (metered && skipsMetered) continue
      if (this.#group.level >= this.#group.known && this.#knowledge.isOutsider(this.#group.name, peer))
        continue
      if (members.has(peer) || !this.#knowledge.reachability(peer).reachable) continue
      bySite.set(site, [...(bySite.get(site) ?? []), peer])
    }
    const sites = [...bySite.values()].map((peers) => peers.toSorted())
    const spares: PeerId[] = []
    for (let n = 0; spares.length < CANDIDATES_MAX && sites.some((peers) => n < peers.length); n++)
      for (const peers of sites) spares.push(...peers.slice(n, n + 1))
    return spares.slice(0, CANDIDATES_MAX)
  }

  /**
   * Returns the peers to which a possible voter reports its round trips: the group's members, and the other possible
   * voters.
   */
  pool(): PeerId[] {
    const { configuration } = this.#group.status()
    const peers = [...membersOf(configuration).map(peerOf), ...this.answers.keys()]
    return [...new Set(peers)].slice(0, ROLES_ROUND_TRIPS_MAX)
  }

  #ask(peer: PeerId, nowMs: number, incarnation: number | undefined): void {
    this.#settled.delete(peer)
    this.#asking.add(peer)
    this.#askedMs.set(peer, nowMs)
    const to = this.pool()
    this.#askedAbout.set(peer, to.length)
    const frame = rolesAsk.encode({ kind: 'candidate', group: this.#group.name, to })
    this.#transport.request(peer, ROLES, frame, REQUEST_MS, (outcome) => {
      this.#asking.delete(peer)
      const answer = answerOf(rolesAnswer, outcome)
      if (!answer.ok || answer.value.kind !== 'candidate' || this.#group.role !== 'leader') return
      const { value } = answer
      if (peerOf(value.member) !== peer)
        return this.#transport.blame(peer, `a candidate named ${value.member}`)
      const before = this.answers.get(peer)
      this.answers.set(peer, value)
      // A peer that has just started is still measuring its round trips, so its answer is not treated as lasting.
      if (value.uptimeMs >= MEETING_MS && !value.leaving) this.#settled.set(peer, incarnation)
      if (before === undefined || !isSame(before, value)) this.#changed()
    })
  }
}

/** Compares two answers of a possible voter without their round trips and uptime, which always differ. */
const isSame = (a: CandidateAnswer, b: CandidateAnswer): boolean =>
  (['member', 'uplink', 'power', 'noVote', 'leaving'] as const).every((each) => a[each] === b[each])
