/**
 * Adapts a group's heartbeat interval and election timeout to its links. The leader measures the round trip of each
 * heartbeat, and proposes another timing when the agreed one is too short, or much too long. This follows Dynatune
 * (arXiv 2507.15154), with one difference: a stream does not lose a heartbeat but delays it and everything behind it,
 * so loss is not counted, but shows in the tail of the round trips.
 *
 *   heartbeat = (tail + median) / 3             short enough that a late heartbeat adds little to the election timeout
 *   election  = heartbeat + tail + median / 2   the latest heartbeat with a margin; more than pre-vote and vote take
 *   stagger   = median                          between the election timeouts of one follower and the next
 *
 * Followers campaign in order of their ids: when the second one's timeout ends it has heard from the first. So most
 * elections have one candidate, and votes are split only when several members fail at once; then timeouts are random as
 * in Raft's paper. This changes who campaigns when, and does not affect safety.
 *
 * Tail and median are those of the slowest link that a majority needs. A needless election takes several late links at
 * once, one more than a minority. The tail is the quantile at which that happens less than once in a hundred days.
 *
 * While a group of five or more has only a bare majority, one late link starts an election. A short timeout is of no
 * use then: if the leader died, the rest could elect no other. So the timeout is raised to outlast two retransmissions.
 *
 * A timing that is too short is raised at once, because the next election might fail. A timing that is too long is
 * lowered by half at a time, each time after a new window of round trips, because few samples say little about a tail.
 * On a link that loses a packet now and then the lower timing turns out too short again and again. Each raise after a
 * descent doubles the time to the next descent, up to an hour, so that such a group writes only a few entries an hour.
 *
 * Round trips say little about a host that stalls now and then. So an election that replaced a living leader sets a
 * minimum timeout (`afterNeedlessElection`). Each voter remembers it for an hour, because any of them may lead next.
 */
import assert from 'node:assert/strict'
import {
  ELECTION_MS_MAX,
  ELECTION_MS_MIN,
  ELECTION_TICKS,
  HEARTBEAT_MS_MAX,
  HEARTBEAT_MS_MIN,
  HEARTBEAT_TICKS,
  TICK_MS,
} from '../limits.ts'
import type { Timing } from './envelope.ts'
import type { MemberId } from './member.ts'

export const DEFAULT_TIMING: Timing = { heartbeatTicks: HEARTBEAT_TICKS, electionTicks: ELECTION_TICKS }

/**
 * The number of round trips kept for one link. They cover minutes, and are enough for the quantiles that groups of five
 * or more voters use.
 */
const SAMPLES_MAX = 1_024
/**
 * The longest round trip that is recorded. A longer round trip is an outage, not a slow link, and must not lengthen the
 * timing.
 */
const SAMPLE_MS_MAX = 2_000
/**
 * The round-trip samples that a link needs before the heartbeat interval and election timeout may be lowered. Fewer
 * samples do not show the tail latency.
 */
const SAMPLES_MIN = 128
/**
 * The round-trip samples that a link needs before the heartbeat interval and election timeout may be raised. A few are
 * enough to reveal a slow link.
 */
const SAMPLES_SLOW = 8

/**
 * A silent voter counts as absent once each other follower has answered this many heartbeats, which takes more than a
 * second.
 */
const SAMPLES_AWAY = 24
/** The time for two TCP retransmissions: the first comes after 200 ms at the earliest, and the second after twice that. */
const RETRANSMISSIONS_MS = 600

/**
 * After this many election timeouts without a leader, the timeout counts as too short. After as many with a leader, it
 * counts as long enough. It takes several timeouts because one or two split votes are normal.
 */
const TRIES = 8

/**
 * The quantile of round trips that counts as the tail, for groups of at least the given number of voters. The head of
 * this file explains the choice.
 */
const TAIL: readonly (readonly [voters: number, quantile: number])[] = [
  [7, 0.99],
  [5, 0.998],
  [0, 1],
]

/**
 * The election timeout is raised when the links need more than RAISE_SHARE times its value, and lowered when they need
 * less than LOWER_SHARE times its value. One step lowers it to no less than LOWER_STEP times its value.
 */
const RAISE_SHARE = 1.1
const LOWER_SHARE = 0.8
const LOWER_STEP = 0.5
/** The minimum time between timing proposals, so that an unstable link cannot fill the log with them. */
const RAISE_EVERY_MS = 2_000
const LOWER_EVERY_MS = 15_000
/**
 * The longest backoff between raising the timing (the heartbeat interval and election timeout) and lowering it again.
 * If a lowered timing has held for longer than this, the next raise resets the backoff.
 */
const REST_MS_MAX = 3_600_000
/**
 * The backoff between raising the heartbeat interval and election timeout and lowering them again while the group is
 * idle. It is long because each change is a log entry that costs every peer a disk write, and no command is waiting for
 * an election.
 */
const REST_IDLE_MS = 6 * REST_MS_MAX

/**
 * The round trips of one link in ms, both in order of arrival and sorted. The sorted list is kept because quantiles are
 * needed several times a second.
 */
type Link = { readonly arrived: number[]; readonly sorted: number[] }

export type Measuring = {
  readonly links: Map<MemberId, Link>
  /** When this leader last proposed a heartbeat interval and election timeout for its group, or started to lead. */
  proposedMs: number
  /** Whether this leader's last proposal raised or lowered the timing. */
  direction: 'up' | 'down' | undefined
  /** The current backoff between raising the election timeout and lowering it again. */
  restMs: number
}

/** A temporary minimum: no election timeout below `electionMs` is proposed until `untilMs`. */
export type Least = { readonly electionMs: number; readonly untilMs: number }

/**
 * The growth of the election timeout after an election that replaced a living leader. Two such elections raise the
 * shortest timeout to `pairedMsMax`, within which a VM with automatic failover still keeps its lease. A third raises it
 * to `msMax`, which only a group without synchronous copies uses. Measured round trips alone never call for so long a
 * timeout.
 */
const NEEDLESS = { factor: 5, pairedMsMax: 3_000, msMax: 5_000 }

export function afterNeedlessElection({ electionTicks }: Timing, nowMs: number): Least {
  const agreedMs = electionTicks * TICK_MS
  const mostMs = agreedMs < NEEDLESS.pairedMsMax ? NEEDLESS.pairedMsMax : NEEDLESS.msMax
  return { electionMs: Math.min(NEEDLESS.factor * agreedMs, mostMs), untilMs: nowMs + REST_MS_MAX }
}

export type Event =
  /** A heartbeat was answered. */
  | { readonly kind: 'round-trip'; readonly member: MemberId; readonly ms: number }
  | {
      readonly kind: 'look'
      readonly nowMs: number
      /** All voters except the leader. */
      readonly followers: readonly MemberId[]
      readonly agreed: Timing
      /** Whether the group is idle, so that the leader sends heartbeats less often. */
      readonly isIdle?: boolean
      readonly least?: Least | undefined
      /**
       * Returns whether a VM of the group has a synchronous copy. It reads every VM, so it is called only when the
       * election timeout has reached, or would reach, `NEEDLESS.msMax`.
       */
      readonly hasPairs?: () => boolean
    }

/** The Raft group should agree on this heartbeat interval and election timeout. */
export type Effect = { readonly kind: 'propose'; readonly timing: Timing }

export const newMeasuring = (nowMs: number): Measuring => ({
  links: new Map(),
  proposedMs: nowMs,
  direction: undefined,
  restMs: LOWER_EVERY_MS,
})

export function step(measuring: Measuring, event: Event): Effect[] {
  const { links } = measuring
  if (event.kind === 'round-trip') {
    if (event.ms > SAMPLE_MS_MAX) return []
    const link = links.get(event.member) ?? { arrived: [], sorted: [] }
    links.set(event.member, link)
    add(link, event.ms)
    return []
  }
  const { nowMs, followers, agreed } = event
  for (const member of links.keys()) if (!followers.includes(member)) links.delete(member)
  const timing = proposal(measuring, event)
  if (timing === undefined) return []
  const direction = timing.electionTicks < agreed.electionTicks ? 'down' : 'up'
  if (direction === 'up' && measuring.direction === 'down') {
    const held = nowMs - measuring.proposedMs > REST_MS_MAX
    measuring.restMs = held ? LOWER_EVERY_MS : Math.min(2 * measuring.restMs, REST_MS_MAX)
  }
  Object.assign(measuring, { direction, proposedMs: nowMs })
  // The measured round trips are cleared, so that the heartbeat interval and election timeout are lowered again only
  // after a new window of them has been measured.
  if (direction === 'down') links.clear()
  return [{ kind: 'propose', timing }]
}

function proposal(
  { links, proposedMs, direction, restMs }: Measuring,
  { agreed, followers, hasPairs, isIdle, least, nowMs }: Event & { kind: 'look' },
): Timing | undefined {
  const agreedMs = agreed.electionTicks * TICK_MS
  if (followers.length === 0) return undefined
  const askedMs = least !== undefined && nowMs < least.untilMs ? least.electionMs : 0
  const isCapped = Math.max(askedMs, agreedMs) >= NEEDLESS.msMax && hasPairs?.() === true
  const leastMs = isCapped ? NEEDLESS.pairedMsMax : askedMs
  const isUnfit = agreedMs < leastMs || (isCapped && agreedMs >= NEEDLESS.msMax)
  if (isUnfit && nowMs - proposedMs >= RAISE_EVERY_MS)
    return ticks({ heartbeatMs: leastMs / 6, electionMs: leastMs, staggerMs: leastMs / 6 })
  const atLeast = (count: number): (readonly number[])[] =>
    followers.flatMap((member) => {
      const { sorted } = links.get(member) ?? { sorted: [] }
      return sorted.length >= count ? [sorted] : []
    })
  const answering = atLeast(SAMPLES_AWAY)
  const isBare =
    followers.length >= 4 && links.size === answering.length && links.size === (followers.length + 1) >> 1
  const slow = isBare ? wantedWithoutSpare(answering) : wanted(atLeast(SAMPLES_SLOW), followers.length + 1)
  if (slow === undefined) return undefined
  if (slow.electionMs > agreedMs * RAISE_SHARE)
    return nowMs - proposedMs >= RAISE_EVERY_MS ? ticks(slow) : undefined
  const sure = wanted(atLeast(SAMPLES_MIN), followers.length + 1)
  const afterMs = direction === 'up' ? (isIdle === true ? REST_IDLE_MS : restMs) : LOWER_EVERY_MS
  if (sure === undefined || nowMs - proposedMs < afterMs) return undefined
  const electionMs = Math.max(sure.electionMs, leastMs, agreedMs * LOWER_STEP)
  if (electionMs >= agreedMs * LOWER_SHARE) return undefined
  return ticks({ ...sure, electionMs, heartbeatMs: (sure.heartbeatMs * electionMs) / sure.electionMs })
}

type Wanted = { readonly heartbeatMs: number; readonly electionMs: number; readonly staggerMs: number }

/**
 * Computes the heartbeat interval and election timing that the measured links need.
 * @param measured The sorted round trips of each link.
 * @returns Undefined while too few links have been measured.
 */
function wanted(measured: readonly (readonly number[])[], voters: number): Wanted | undefined {
  const needed = Math.floor(voters / 2) + 1
  const quantile = TAIL.find(([least]) => voters >= least)?.[1] ?? 1
  if (measured.length < Math.min(needed, voters - 1)) return undefined
  const [tailMs, medianMs] = [quantile, 0.5].map((share) => {
    const all = measured.map((sorted) => quantileOf(sorted, share)).toSorted((a, b) => a - b)
    return all[Math.min(needed, voters - 1) - 1] ?? 0
  }) as [number, number]
  return wantedFor(tailMs, medianMs)
}

function wantedWithoutSpare(measured: readonly (readonly number[])[]): Wanted {
  const medianMs = Math.max(...measured.map((sorted) => quantileOf(sorted, 0.5)))
  return wantedFor(medianMs + RETRANSMISSIONS_MS, medianMs)
}

function wantedFor(tailMs: number, medianMs: number): Wanted {
  const heartbeatMs = within((tailMs + medianMs) / 3, HEARTBEAT_MS_MIN, HEARTBEAT_MS_MAX)
  const electionMs = within(heartbeatMs + tailMs + medianMs / 2, ELECTION_MS_MIN, ELECTION_MS_MAX)
  return { heartbeatMs, electionMs, staggerMs: within(medianMs, TICK_MS, electionMs) }
}

function add({ arrived, sorted }: Link, ms: number): void {
  sorted.splice(placeOf(sorted, ms), 0, ms)
  if (arrived.push(ms) <= SAMPLES_MAX) return
  const oldest = arrived.shift() as number
  sorted.splice(placeOf(sorted, oldest), 1)
}

/** Returns the first index in `sorted` whose value is not less than `ms`. */
function placeOf(sorted: readonly number[], ms: number): number {
  let from = 0
  let to = sorted.length
  while (from < to) {
    const middle = (from + to) >> 1
    if ((sorted[middle] as number) < ms) from = middle + 1
    else to = middle
  }
  return from
}

const quantileOf = (sorted: readonly number[], share: number): number =>
  sorted[Math.min(sorted.length - 1, Math.floor(share * sorted.length))] ?? 0

const within = (value: number, min: number, max: number): number => Math.min(max, Math.max(min, value))

function ticks({ heartbeatMs, electionMs, staggerMs }: Wanted): Timing {
  const timing = {
    heartbeatTicks: Math.ceil(within(heartbeatMs, HEARTBEAT_MS_MIN, HEARTBEAT_MS_MAX) / TICK_MS),
    electionTicks: Math.ceil(electionMs / TICK_MS),
    staggerTicks: Math.ceil(staggerMs / TICK_MS),
  }
  assert(timing.heartbeatTicks * 2 <= timing.electionTicks)
  return timing
}

/**
 * Returns the timing that a member uses, which is the agreed timing while there is a leader. Without a leader, the
 * election timeout backs off exponentially. Otherwise, on links that became slower than the agreed timing, no vote
 * would come back in time, and the group could never agree on a longer timing.
 */
export function patient(agreed: Timing, leaderlessMs: number): Timing {
  let electionMs = agreed.electionTicks * TICK_MS
  for (let left = leaderlessMs; left >= TRIES * electionMs && electionMs < ELECTION_MS_MAX;) {
    left -= TRIES * electionMs
    electionMs = Math.min(2 * electionMs, ELECTION_MS_MAX)
  }
  return { ...agreed, electionTicks: Math.max(agreed.electionTicks, Math.ceil(electionMs / TICK_MS)) }
}

/** Returns whether a leader has led for long enough to show that the timing suits the links. */
export const hasLasted = ({ electionTicks }: Timing, ledMs: number): boolean =>
  ledMs >= TRIES * electionTicks * TICK_MS
