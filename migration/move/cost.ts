/**
 * What the destination's downloads have cost, as the source of a move knows it. The destination counts in memory, so it begins at zero
 * after a restart; the source adds what it had heard before. Messages may arrive in any order.
 */
import { addCosts, type Cost, fetchedBytesOf, NO_COST } from '../../protocols/move/messages.ts'

export type Costs = {
  cost: Cost
  /** The part of `cost` from before the last restart of the destination. */
  earlierCost?: Cost
}

/**
 * Merges a cost that the destination has reported into the totals.
 * @returns Whether more of the disks has arrived.
 */
export function noteCost(costs: Costs, reported: Cost): boolean {
  const { since = 0 } = reported
  if (since > (costs.cost.since ?? Infinity)) costs.cost = costs.earlierCost = interrupted(costs.cost)
  const before = costs.cost
  const now = since < (before.since ?? 0) ? reported : addCosts(costs.earlierCost ?? NO_COST, reported)
  costs.cost = {
    doneBytes: Math.max(before.doneBytes, now.doneBytes),
    totalBytes: Math.max(before.totalBytes, now.totalBytes),
    dedupBytes: Math.max(before.dedupBytes, now.dedupBytes),
    fetchedBytes: Math.max(fetchedBytesOf(before), fetchedBytesOf(now)),
    compressedBytes: Math.max(before.compressedBytes, now.compressedBytes),
    wireBytes: Math.max(before.wireBytes, now.wireBytes),
    sources: reported.sources,
    since: Math.max(before.since ?? 0, since),
  }
  return now.doneBytes > before.doneBytes
}

/**
 * Finalises the byte counts of a download that a restart of the destination interrupted. The bytes that were still
 * missing are counted by the next download.
 */
const interrupted = (cost: Cost): Cost => ({
  ...cost,
  doneBytes: cost.totalBytes,
  dedupBytes: fetchedBytesOf(cost),
})
