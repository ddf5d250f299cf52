/**
 * Decides which recovery points of a VM a holder deletes. The functions are pure.
 *
 * Invariant: the newest point, the newest replica and an operator's snapshots always stay.
 */
import type { Point } from '../../../../protocols/points.ts'
import { lifetimeMs } from '../../../vm/protection/protection.ts'
import { superseded } from './automatic-points.ts'
import type { Holding } from './holdings.ts'

/**
 * Returns the recovery points whose lifetime has ended.
 * @param holdings The points of one VM, the oldest first.
 * @param keep The VM's current retention rule, if the VM runs on this host and has one. It overrides the stored
 * lifetimes of scheduled points.
 * @param everyMs The interval of that rule's schedule, as for `lifetimeMs`.
 */
export function expired(
  holdings: readonly Holding[],
  uptimeMs: number,
  keep: string | undefined,
  everyMs?: number,
): Point[] {
  // The replica that arrived last is kept too, because the epochs and numbers that order replicas come from another
  // peer and may be wrong.
  const replicas = holdings.filter(({ role }) => role === 'replica')
  const newest = [replicas.at(-1), lastStored(replicas), holdings.findLast(({ role }) => role === 'own')].map(
    (each) => each?.point,
  )
  const outdated = superseded(holdings)
  let beforeMs: number | undefined
  return holdings.slice(0, -1).flatMap((holding) => {
    const { point, role, storedMs, keepMs = Infinity } = holding
    const isScheduled = role === 'own' && point.cause === 'schedule'
    const limitMs =
      isScheduled && keep !== undefined ? lifetimeMs(keep, point.atMs, beforeMs, everyMs) : keepMs
    if (isScheduled) beforeMs = point.atMs
    const isOver = uptimeMs - storedMs > limitMs || outdated.includes(holding)
    return isOver && !newest.includes(point) ? [point] : []
  })
}

export const lastStored = (holdings: readonly Holding[]): Holding | undefined =>
  holdings.reduce<Holding | undefined>(
    (last, each) => (last && last.storedMs > each.storedMs ? last : each),
    undefined,
  )

/**
 * Returns the extended lifetime of the newest replica when its successor arrives, or `undefined` if its remaining
 * lifetime is longer. The replica stays for as long again as it has been the newest. Otherwise one worthless point
 * would replace the only replica of a VM that has been off for months.
 */
export function extendedKeepMs(
  { keepMs = Infinity, storedMs }: Holding,
  uptimeMs: number,
): number | undefined {
  const ageMs = uptimeMs - storedMs
  return ageMs > keepMs - ageMs ? ageMs : undefined
}
