/** How many VMs of a fleet a site runs. Pure. */
import { isActive, type WallTime } from '../../../../protocols/rate/schedule.ts'
import type { Terms } from './revision.ts'

/** Load is the mean of this time, so that a boot or one request starts no VM. */
export const LOAD_MS = 60_000
/** A VM stops only after so many means in a row have not needed it. */
export const LOADS_KEPT = 5
/** A load this far over the aim starts none. */
const TOLERANCE = 1.1

/** @param loads Since the count last changed, the newest last: the busy shares of the VMs, added up. */
export function countOf(
  { cpu, hours, max, min }: Terms['count'],
  present: number,
  loads: readonly number[],
  time: () => WallTime,
): number {
  if (hours !== undefined && !isActive(hours, time())) return min
  if (cpu === undefined) return max
  const last = loads.at(-1) ?? 0
  const isIdle = loads.length >= LOADS_KEPT && loads.every((load) => load < cpu * (present - 1))
  const wanted = last > cpu * present * TOLERANCE ? Math.ceil(last / cpu) : present - Number(isIdle)
  // Without a VM there would be no load that starts one.
  return Math.min(max, Math.max(min, 1, wanted))
}
