/**
 * A leader whose disk hangs or is full applies nothing, although a majority may still commit: another member has to
 * lead. The leader checks its oldest write every STUCK_LOOK_MS. When the same write has been the oldest for
 * STUCK_WRITE_MS, it transfers leadership, and repeats that at every check until another member leads.
 */
import { STUCK_WRITE_MS } from '../limits.ts'
import { isVoter } from './configuration.ts'
import type { MemberId } from './member.ts'
import type { Status } from './raft.ts'

/** The number of checks per STUCK_WRITE_MS. A stuck write is detected at most a fifth of that time late. */
const LOOKS = 5
export const STUCK_LOOK_MS = STUCK_WRITE_MS / LOOKS

/** The leader's oldest unfinished disk write at the last check, and the number of checks at which it was the oldest. */
export type Watch = { oldest: number | undefined; looks: number }

export const newWatch = (): Watch => ({ oldest: undefined, looks: 0 })

/**
 * Records one check, and returns whether the same write has been the oldest for STUCK_WRITE_MS.
 * @param oldest The token of the oldest write in flight; undefined if there is none.
 */
export function isStuck(watch: Watch, oldest: number | undefined): boolean {
  watch.looks = oldest === watch.oldest ? watch.looks + 1 : 1
  watch.oldest = oldest
  return oldest !== undefined && watch.looks > LOOKS
}

/** Returns the member that should lead next: the active voter, other than the leader, that has most of the log. */
export function successorOf({ configuration, progress, leader }: Status): MemberId | undefined {
  const heard = progress.filter(
    ({ peer, recentActive }) => peer !== leader && recentActive && isVoter(configuration, peer),
  )
  return heard.toSorted((a, b) => b.match - a.match)[0]?.peer
}
