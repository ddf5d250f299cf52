/**
 * A candidate for a vote as the group's leader sees it, and its score. These samples never enter a log; only the
 * decision does (decision 10).
 */
import type { PeerId } from '../ids.ts'

export type Candidate = {
  /** The member id, `peer#incarnation`, which identifies the peer's current log of the group. */
  readonly member: string
  readonly peer: PeerId
  readonly site: string
  /**
   * The peer's uplink. Peers with the same uplink are cut off together. Each site has its own uplink unless the
   * configuration names another.
   */
  readonly uplink: string
  readonly uptimeMs: number
  /** Whether the peer is reachable. `standingMs` is the time for which the leader has seen that unchanged. */
  readonly reachable: boolean
  readonly standingMs: number
  readonly power: 'mains' | 'battery'
  /** Smoothed round trips to other peers, in ms. */
  readonly rttMs: Readonly<Record<PeerId, number>>
  readonly noVote: boolean
  /**
   * Whether the peer's site pays for each byte that it exchanges with other sites. This is ignored in the site's own
   * group.
   */
  readonly metered?: boolean | undefined
  /** Whether the replicated state marks the peer as draining. The peer loses its vote until that is revoked. */
  readonly draining: boolean
  /** Whether the peer is about to stop, probably to return later. It loses its vote if another peer can take the vote. */
  readonly leaving: boolean
  /** Whether the peer has nearly all entries that the leader has committed. It is false for a peer that is not a member. */
  readonly caughtUp: boolean
  /**
   * Set if the peer is a witness in a site's group and so runs no VMs there. A `local` witness belongs to that site,
   * and a `remote` witness to another site (witnesses.ts).
   */
  readonly witness?: 'local' | 'remote' | undefined
}

/** The round-trip time assumed for a link that was not measured: an average value for a WAN. */
const RTT_UNKNOWN_MS = 150
const RTT_WORST_MS = 300
const DAY_MS = 86_400_000

/** The most points that a peer can score for each criterion when the leader chooses voters. */
const WEIGHTS = { near: 40, steady: 20, mains: 20, uptime: 20 } as const
/**
 * The bonus points of a current voter, which a candidate must outscore to replace it. The bonus is more than uptime,
 * power source or one outage can change the score, so none of them alone moves a vote.
 */
export const INCUMBENT_POINTS = 25
/**
 * The bonus points of a learner that was already chosen to vote. The bonus is larger than the noise in the
 * measurements.
 */
export const CHOSEN_POINTS = 12

type Measured = Pick<Candidate, 'peer' | 'rttMs'>
type Rated = Measured & Pick<Candidate, 'uptimeMs' | 'power'>

/**
 * Returns a candidate's score, from 0 to 100. It does not depend on the current voters, so that one change of voters
 * does not cause another.
 */
export function scoreOf(candidate: Rated, pool: readonly Measured[], losses: number): number {
  const near = 1 - Math.min(medianRttMs(candidate, pool), RTT_WORST_MS) / RTT_WORST_MS
  const uptime = Math.min(candidate.uptimeMs, DAY_MS) / DAY_MS
  return (
    WEIGHTS.near * near +
    WEIGHTS.steady / (1 + losses) +
    (candidate.power === 'mains' ? WEIGHTS.mains : 0) +
    WEIGHTS.uptime * uptime
  )
}

/**
 * Returns the median round trip from a candidate to `others`, or 0 if there are none. With the voters as `others`, this
 * is the time that a commit takes.
 */
export function medianRttMs(candidate: Measured, others: readonly Measured[]): number {
  const all = new Float64Array(others.length)
  let count = 0
  for (const other of others) if (other.peer !== candidate.peer) all[count++] = rttBetween(candidate, other)
  return all.subarray(0, count).sort()[Math.floor((count - 1) / 2)] ?? 0
}

/**
 * Returns the round trip between two peers. If both have measured it, the longer value counts, because it delays a
 * commit.
 */
function rttBetween(a: Measured, b: Measured): number {
  const there = a.rttMs[b.peer]
  const back = b.rttMs[a.peer]
  if (there === undefined && back === undefined) return RTT_UNKNOWN_MS
  return Math.max(there ?? 0, back ?? 0)
}
