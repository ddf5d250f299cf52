/** Decides when a leader may raise its group's feature level (features.ts). Pure. */
import { BASELINE_LEVEL } from '../features.ts'
import type { MemberId } from './member.ts'
import { isQuorum } from './quorum.ts'
import type { Status } from './raft.ts'

/** Returns the members that do not know `level`, or have not answered since the last quorum check. */
export const lacking = ({ progress }: Status, level: number): MemberId[] =>
  progress.filter((each) => each.level < level || !each.recentActive).map(({ peer }) => peer)

/**
 * Returns the level to which the group can be raised. Returns undefined if that level is not above `agreed`, or this
 * member does not lead. A member without a report counts as knowing the baseline if it `isExcused`, and a majority has
 * reported the baseline.
 */
export function levelToRaise(
  status: Status,
  agreed: number,
  isExcused: (member: MemberId) => boolean = () => false,
): number | undefined {
  const { configuration, role, progress } = status
  if (role !== 'leader' || progress.length === 0) return undefined
  const reported = new Map(progress.map((each) => [each.peer, each.recentActive ? each.level : 0]))
  const mayPassOver = isQuorum(configuration, (member) => (reported.get(member) ?? 0) >= BASELINE_LEVEL)
  const levels = [...reported].map(([member, level]) =>
    mayPassOver && level === 0 && isExcused(member) ? BASELINE_LEVEL : level,
  )
  const level = Math.min(...levels)
  return level > agreed ? level : undefined
}
