/** Decides when a leader may raise its group's feature level (features.ts). Pure. */
import type { MemberId } from './member.ts'
import type { Status } from './raft.ts'

/** Returns the members that do not know `level`, or have not answered since the last quorum check. */
export const lacking = ({ progress }: Status, level: number): MemberId[] =>
  progress.filter((each) => each.level < level || !each.recentActive).map(({ peer }) => peer)

/**
 * Returns the level to which the group can be raised. Returns undefined if that level is not above `agreed`, or this
 * member does not lead.
 */
export function levelToRaise(status: Status, agreed: number): number | undefined {
  const { role, progress } = status
  if (role !== 'leader' || progress.length === 0) return undefined
  const level = Math.min(...progress.map((each) => (each.recentActive ? each.level : 0)))
  return level > agreed ? level : undefined
}
