/** Records as they were read from a store, in the order of their keys. */
import { pastPrefix } from './keyspace.ts'

export type Pair = readonly [key: string, value: Uint8Array]

/** Keys are ASCII, so JavaScript orders them as LevelDB does. */
export const byKey = ([one]: Pair, [other]: Pair): number => (one < other ? -1 : 1)

export const pairsBetween = (pairs: readonly Pair[], gte: string, lt: string): Pair[] =>
  pairs.slice(firstAtOrPast(pairs, gte), firstAtOrPast(pairs, lt))

export const pairsUnder = (pairs: readonly Pair[], prefix: string): Pair[] =>
  pairsBetween(pairs, prefix, pastPrefix(prefix))

export function valueAt(pairs: readonly Pair[], key: string): Uint8Array | undefined {
  const pair = pairs[firstAtOrPast(pairs, key)]
  return pair?.[0] === key ? pair[1] : undefined
}

/** @param changes Undefined for a record that is deleted. */
export function withChanges(
  pairs: readonly Pair[],
  changes: ReadonlyMap<string, Uint8Array | undefined>,
): Pair[] {
  const put = [...changes].filter((pair): pair is [string, Uint8Array] => pair[1] !== undefined)
  return [...pairs.filter(([key]) => !changes.has(key)), ...put].sort(byKey)
}

function firstAtOrPast(pairs: readonly Pair[], key: string): number {
  let low = 0
  let high = pairs.length
  while (low < high) {
    const middle = (low + high) >> 1
    if ((pairs[middle]?.[0] ?? '') < key) low = middle + 1
    else high = middle
  }
  return low
}
