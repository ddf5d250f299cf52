/** Which points of a VM a holder deletes. Pure. Invariant: the newest point, the newest replica and an operator's snapshots always stay. */
import type { Point } from '../../../../protocols/points.ts'
import { lifetimeMs } from '../../../vm/protection.ts'
import { superseded } from './automatic-points.ts'
import type { Holding } from './holdings.ts'

/**
 * @param holdings Of one VM, the oldest first.
 * @param keep The VM's present rule, if it runs on this host and has one. It then replaces the lifetimes of its scheduled points.
 * @param everyMs Of that rule, as for `lifetimeMs`.
 */
export function expired(
  holdings: readonly Holding[],
  uptimeMs: number,
  keep: string | undefined,
  everyMs?: number,
): Point[] {
  // Epochs and numbers of replicas come from another peer, so the one that came last stays as well.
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
 * The lifetime, from now, of the newest replica when the next one arrives; undefined if its own is longer. It stays for as long again as
 * it has been the newest. Otherwise one worthless point would end the only replica of a VM that has been off for months.
 */
export function extendedKeepMs(
  { keepMs = Infinity, storedMs }: Holding,
  uptimeMs: number,
): number | undefined {
  const ageMs = uptimeMs - storedMs
  return ageMs > keepMs - ageMs ? ageMs : undefined
}
