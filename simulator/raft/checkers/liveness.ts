/**
 * The rule about the time after faults (I20), and its bounds, which follow from the group's timing. After the end of
 * faults nothing is lost, no host and no disk is slow, and the hosts that stay away are a minority.
 *
 * *A leader within four election timeouts.* A timeout is drawn from [T, 2T), so four are 8T at most. Within the first,
 * members stop counting on a leader that is gone, and one campaigns. A candidate with a log that is too short loses,
 * and the member with the longest log campaigns at its own next timeout. A split vote costs one more, and where every
 * remaining vote is needed, two in a row occur once in a few thousand seeds (507300). The last candidate is elected in
 * two rounds, pre-vote and vote.
 *
 *   round     to the member, onto its disk, and back: 2 d + f, each at LATE times its mean
 *   leader    TIMEOUTS * 2T + 2 rounds
 *
 * *Everything decided, every member up to date.* Proposals are committed in a few rounds. A member that lacks
 * compacted entries gets a snapshot, window by window. Where messages overtake each other a part may arrive too early,
 * is dropped, and is sent again after two silent heartbeats, so no window takes more than three heartbeats and a
 * round. A client whose answer was lost asks again after ATTEMPT_US and gives up after OPERATION_US. It may need a new
 * session first.
 *
 *   well      leader + ROUNDS + windows, each a round and three heartbeats; + the longest wait of a client
 */
import { SNAPSHOT_PARTS_IN_FLIGHT } from '../../../protocols/limits.ts'
import type { Checker } from './checker.ts'

/** The longest times that a group may take after the end of faults to elect a leader and to recover fully, in µs. */
export type Bounds = { readonly leaderUs: number; readonly recoveredUs: number }

/** The inputs from which the liveness bounds are computed. */
type LivenessInputs = {
  /** The present election timeout of the group. */
  readonly electionUs: number
  readonly heartbeatUs: number
  readonly delay: { readonly minUs: number; readonly meanUs: number; readonly spreadUs?: number }
  readonly disk: { readonly minUs: number; readonly meanUs: number }
  /** The size of the largest snapshot, and of one part. */
  readonly stateBytes: number
  readonly partBytes: number
  /** The longest total time that a client waits for one operation, including its retries. */
  readonly clientUs: number
}

/** The state of one group's recovery. */
export type Healing = {
  readonly group: string
  readonly forUs: number
  readonly bounds: Bounds
  /** There is a leader, or was one since the end of faults. */
  readonly led: boolean
  /** A description of the part of the group that has not recovered, or undefined if everything has recovered. */
  readonly problem: string | undefined
}

/**
 * The liveness bounds assume that each delay takes this multiple of its mean. An exponential delay exceeds that once in
 * 400 times.
 */
const LATE = 6
/**
 * The election timeouts allowed for electing a leader: one until any member campaigns, one until the member with the
 * longest log does, and two for split votes.
 */
const TIMEOUTS = 4
/**
 * The rounds of messages allowed for recovery. They cover the leader's first entry, leaving a joint configuration, the
 * last writes, and sending the commit index of each to all members.
 */
const ROUNDS = 12

export function boundsOf(terms: LivenessInputs): Bounds {
  const { electionUs, heartbeatUs, delay, disk, stateBytes, partBytes, clientUs } = terms
  const oneWayUs = delay.minUs + (delay.spreadUs ?? 0) + LATE * delay.meanUs
  const roundUs = 2 * oneWayUs + disk.minUs + LATE * disk.meanUs
  const windows = Math.ceil(stateBytes / partBytes / SNAPSHOT_PARTS_IN_FLIGHT)
  const leaderUs = TIMEOUTS * 2 * electionUs + 2 * roundUs
  return { leaderUs, recoveredUs: leaderUs + (ROUNDS + windows) * (roundUs + 3 * heartbeatUs) + clientUs }
}

const inS = (us: number): string => `${(us / 1_000_000).toFixed(2)} s`

export const LIVENESS: readonly Checker[] = [
  {
    id: 'I20',
    name: 'Liveness',
    what: 'after faults a group has a leader within four election timeouts, and soon everything is decided and every member up to date',
    make: (_, broken) => ({
      healing({ group, forUs, bounds, led, problem }) {
        if (!led && forUs > bounds.leaderUs)
          broken(
            `${group} has no leader ${inS(forUs)} after faults ended; the bound is ${inS(bounds.leaderUs)}`,
          )
        if (problem !== undefined && forUs > bounds.recoveredUs)
          broken(
            `${group} has not recovered ${inS(forUs)} after faults ended; the bound is ${inS(bounds.recoveredUs)}: ${problem}`,
          )
      },
    }),
  },
]
