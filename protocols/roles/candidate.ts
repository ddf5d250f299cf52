/**
 * A candidate for a vote as the group's leader sees it, and its score. These samples never enter a log; only the
 * decision does (decision 10).
 */
import type { PeerId } from '../ids.ts'

export type Candidate = {
  /** `peer#incarnation`: the peer's present log of the group. */
  readonly member: string
  readonly peer: PeerId
  readonly site: string
  /** Peers with the same uplink are cut off together. A site has its own unless the configuration names another. */
  readonly uplink: string
  readonly uptimeMs: number
  /** Whether it is reachable, and for how long that has been so, as far as the leader has observed. */
  readonly reachable: boolean
  readonly standingMs: number
  readonly power: 'mains' | 'battery'
  /** Smoothed round trips to other peers, in ms. */
  readonly rttMs: Readonly<Record<PeerId, number>>
  readonly noVote: boolean
  /** Its site pays for each byte to other sites. That does not matter in the site's own group. */
  readonly metered?: boolean | undefined
  /** Agreed, until it is revoked: the peer loses its vote. */
  readonly draining: boolean
  /** About to stop, and likely to return: it loses its vote if another peer can take it. */
  readonly leaving: boolean
  /** Has nearly all that the leader has committed; false for a peer that is no member. */
  readonly caughtUp: boolean
  /** In a site's group: it runs no VMs there, and is a peer of the site or of another one (witnesses.ts). */
  readonly witness?: 'local' | 'remote' | undefined
}

/** An unmeasured round trip counts as this: an average value for a WAN. */
const RTT_UNKNOWN_MS = 150
const RTT_WORST_MS = 300
const DAY_MS = 86_400_000

/** Points of a perfect voter, by what they are given for. */
const WEIGHTS = { near: 40, steady: 20, mains: 20, uptime: 20 } as const
/**
 * A present voter is replaced only by a candidate that is better by this: more than uptime, power or one loss can
 * change alone, so that none of them moves a vote by itself.
 */
export const INCUMBENT_POINTS = 25
/** The same for a learner that was chosen to vote: more than measurements vary. */
export const CHOSEN_POINTS = 12

type Measured = Pick<Candidate, 'peer' | 'rttMs'>
type Rated = Measured & Pick<Candidate, 'uptimeMs' | 'power'>

/** 0..100. Independent of who votes now, so that one change of voters does not cause another. */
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

/** The median round trip to the other voters, which is what a commit takes. 0 if there are none. */
export function medianRttMs(candidate: Measured, others: readonly Measured[]): number {
  const all = new Float64Array(others.length)
  let count = 0
  for (const other of others) if (other.peer !== candidate.peer) all[count++] = rttBetween(candidate, other)
  return all.subarray(0, count).sort()[Math.floor((count - 1) / 2)] ?? 0
}

/** Both may have measured it; the longer round trip counts, because it delays a commit. */
function rttBetween(a: Measured, b: Measured): number {
  const there = a.rttMs[b.peer]
  const back = b.rttMs[a.peer]
  if (there === undefined && back === undefined) return RTT_UNKNOWN_MS
  return Math.max(there ?? 0, back ?? 0)
}
