/** Small functions on lists and maps. */

/** Compares strings by code units, so that every peer sorts alike whatever its locale. */
export const compare = (a: string, b: string): number => (a < b ? -1 : Number(a > b))

/** Sets an entry as the newest, and deletes the oldest ones beyond `sizeMax`. */
export function setNewest<K, V>(map: Map<K, V>, key: K, value: V, sizeMax: number): void {
  map.delete(key)
  map.set(key, value)
  for (const oldest of map.keys()) if (map.size > sizeMax) map.delete(oldest)
}

/** Calls `ask` for each row in order, and stops at the first result that is not undefined. */
export const firstDefined = <T, R>(rows: readonly T[], ask: (row: T) => R | undefined): R | undefined =>
  rows
    .values()
    .map(ask)
    .find((result) => result !== undefined)
