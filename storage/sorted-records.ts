/** Searches and updates lists of a store's records that are sorted by key. */
import { pastPrefix } from './keyspace.ts'

export type Pair = readonly [key: string, value: Uint8Array]

/** Compares two records by key. Keys are ASCII, so JavaScript orders them as LevelDB does. */
export const byKey = ([one]: Pair, [other]: Pair): number => (one < other ? -1 : 1)

export const pairsBetween = (pairs: readonly Pair[], gte: string, lt: string): Pair[] =>
  pairs.slice(firstAtOrPast(pairs, gte), firstAtOrPast(pairs, lt))

export const pairsUnder = (pairs: readonly Pair[], prefix: string): Pair[] =>
  pairsBetween(pairs, prefix, pastPrefix(prefix))

export function valueAt(pairs: readonly Pair[], key: string): Uint8Array | undefined {
  const pair = pairs[firstAtOrPast(pairs, key)]
  return pair?.[0] === key ? pair[1] : undefined
}

/** Returns the sorted records with `changes` applied. A value of `undefined` in `changes` deletes the record. */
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
