/** Which points of a VM a holder deletes. Pure. Invariant: the newest point and snapshots always stay. */
import type { Point } from '../../protocols/points.ts'
import { lifetimeMs } from '../vm/protection.ts'
import type { Holding } from './holdings.ts'

/**
 * @param holdings Of one VM, the oldest first.
 * @param keep The VM's present rule, if it runs on this host and has one. It then replaces the lifetimes of its scheduled points.
 */
export function expired(holdings: readonly Holding[], uptimeMs: number, keep: string | undefined): Point[] {
  let beforeMs: number | undefined
  return holdings.slice(0, -1).flatMap(({ point, role, storedMs, keepMs = Infinity }) => {
    const isScheduled = role === 'own' && point.cause === 'schedule'
    const limitMs = isScheduled && keep !== undefined ? lifetimeMs(keep, point.atMs, beforeMs) : keepMs
    if (isScheduled) beforeMs = point.atMs
    return uptimeMs - storedMs > limitMs ? [point] : []
  })
}
