/**
 * Decides which automatic recovery points, which no operator has requested, may be deleted before their lifetime ends.
 * The functions are pure. Each such point can hold as much data as its VM, and no command deletes one by name.
 *
 *   made for                                     is of no more use
 *   an export, a backup, a clone or a standby    once that work has ended; its lifetime then becomes 0, and it is *spent*
 *   a restore, or a move away and back           once the VM has a later point of the same cause
 *
 * The newest point of a VM makes its next point cheap, so it is deleted only when disk space is short, or by `image
 * prune`.
 */
import type { Holding } from './held-points.ts'

const FOR_WORK: readonly string[] = ['export', 'backup', 'copy', 'pair']
const AS_RECORD: readonly string[] = ['restore', 'move', 'kept']

const isOf = (causes: readonly string[], { keepMs, point, role }: Holding): boolean =>
  role === 'own' && keepMs !== undefined && point.snapshot === undefined && causes.includes(point.cause)

export const isAutomatic = (holding: Holding): boolean => isOf([...FOR_WORK, ...AS_RECORD], holding)

const hasExpired = ({ keepMs = Infinity, storedMs }: Holding, uptimeMs: number): boolean =>
  keepMs === 0 || uptimeMs - storedMs > keepMs

/**
 * Returns whether an automatic recovery point may be deleted because no work in progress can be reading it. Work that
 * has failed, or has run on another peer, does not release its point, which then has to expire.
 */
export const isSpare = (holding: Holding, uptimeMs: number): boolean =>
  isOf(AS_RECORD, holding) || (isOf(FOR_WORK, holding) && hasExpired(holding, uptimeMs))

/**
 * Returns whether a scheduled recovery point has expired, and stays only because it is the newest. A host that the VM
 * has left never gets a later point.
 */
export const isOverdue = (holding: Holding, uptimeMs: number): boolean =>
  isOf(['schedule'], holding) && hasExpired(holding, uptimeMs)

/**
 * Returns the recovery points that record a restore or a move, and that a later point of the same cause has superseded.
 * @param holdings The recovery points of one VM, the oldest first.
 */
export function superseded(holdings: readonly Holding[]): Holding[] {
  const records = holdings.filter((each) => isOf(AS_RECORD, each))
  const newest = new Map(records.map((each) => [each.point.cause, each]))
  return records.filter((each) => newest.get(each.point.cause) !== each)
}
