/** Computes how many VMs of a fleet a site should run. The code is pure. */
import { isActive, type WallTime } from '../../../../protocols/rate/schedule.ts'
import type { RenderedRevision } from './revision.ts'

/** The period over which CPU load is averaged, so that a boot or a single request does not trigger a scale-up. */
export const LOAD_MS = 60_000
/** A site scales down only after this many consecutive load averages that one VM fewer could have handled. */
export const LOADS_KEPT = 5
/** A site scales up only if the load exceeds its target by more than this factor. */
const TOLERANCE = 1.1

/**
 * Returns the number of VMs that a site should run.
 * @param loads The load averages since the count last changed, newest last. Each is the sum of the VMs' busy shares.
 */
export function countOf(
  { cpu, hours, max, min }: RenderedRevision['count'],
  present: number,
  loads: readonly number[],
  time: () => WallTime,
): number {
  if (hours !== undefined && !isActive(hours, time())) return min
  if (cpu === undefined) return max
  const last = loads.at(-1) ?? 0
  const isIdle = loads.length >= LOADS_KEPT && loads.every((load) => load < cpu * (present - 1))
  const wanted = last > cpu * present * TOLERANCE ? Math.ceil(last / cpu) : present - Number(isIdle)
  // At least one VM runs, because without a VM there would be no load to trigger a scale-up.
  return Math.min(max, Math.max(min, 1, wanted))
}
