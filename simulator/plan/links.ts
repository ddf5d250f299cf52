/**
 * Computes the round trip and packet loss of each pair of sites, from the file's values for sites, areas and measured
 * pairs.
 */
import { counted, several, type Path, type Table, type Telling } from './faults.ts'
import type { LinkRow, MeshFile } from './mesh-file.ts'
import { labelOf } from './names.ts'
import { type MeasuredPair, measuredPairs } from './round-trip-table.ts'
import type { Found, Places, Site } from './sites.ts'

type Matrix = number[][]

const ASSUMED_MS = 20

export type Links = { readonly roundTripMs: Matrix; readonly loss: Matrix }

export function planLinks(
  file: MeshFile,
  places: Places,
  tables: ReadonlyMap<string, Table>,
  telling: Telling,
): Links {
  const { sites } = places
  const times = new Pairs(sites.length)
  const losses = new Pairs(sites.length)
  for (const [at, row] of file.links.entries())
    applyRow(row, ['links', at], { places, tables, telling, times, losses })
  const loss = losses.fill((a, b) => 1 - (1 - (sites[a]?.loss ?? 0)) * (1 - (sites[b]?.loss ?? 0)))
  return { roundTripMs: fillTimes(file, sites, times, telling), loss }
}

type Dependencies = {
  readonly places: Places
  readonly tables: ReadonlyMap<string, Table>
  readonly telling: Telling
  readonly times: Pairs
  readonly losses: Pairs
}

function applyRow(row: LinkRow, path: Path, around: Dependencies): void {
  const { losses, places, tables, telling, times } = around
  const { between, csv, loss, roundTrip } = row
  if ((between === undefined) === (csv === undefined))
    return telling.fault(path, 'a link needs `between` with two sites or areas, or `csv` with a table')
  if (csv !== undefined) {
    const table = tables.get(csv)
    if (table !== undefined) applyTable(table, around)
    return
  }
  if (roundTrip === undefined && loss === undefined)
    telling.fault(path, 'a link needs a `roundTrip` or a `loss`')
  const found = (between ?? []).map((name, at) => {
    const place = places.find(name)
    if (place === undefined) telling.fault([...path, 'between', at], places.unknown(name))
    return place
  })
  const [a, b = a] = found
  if (found.length > 2) return telling.fault([...path, 'between'], `has ${found.length} names instead of two`)
  if (a === undefined || b === undefined) return
  if (a.rank === 2 && b.rank === 2 && a.sites[0] === b.sites[0])
    return telling.fault([...path, 'between'], 'needs two different sites')
  if (roundTrip !== undefined) times.say(a, b, roundTrip)
  if (loss !== undefined) losses.say(a, b, loss)
}

/**
 * Applies a table of measured round trips. For a pair that was measured in both directions, or several times, it uses
 * the mean.
 */
function applyTable(table: Table, { losses, places, telling, times }: Dependencies): void {
  const unknown = new Map<string, number>()
  const pairs = new Map<string, { readonly a: Found; readonly b: Found; readonly all: MeasuredPair[] }>()
  for (const pair of measuredPairs(table, telling)) {
    const a = places.find(pair.from.text)
    const b = places.find(pair.to.text)
    for (const [{ text }, place] of [
      [pair.from, a],
      [pair.to, b],
    ] as const)
      if (place === undefined) unknown.set(text, (unknown.get(text) ?? 0) + 1)
    if (a === undefined || b === undefined) continue
    const key = [labelOf(pair.from.text), labelOf(pair.to.text)].toSorted().join(' ')
    const known = pairs.get(key)
    if (known === undefined) pairs.set(key, { a, b, all: [pair] })
    else known.all.push(pair)
  }
  for (const { a, all, b } of pairs.values()) {
    times.say(a, b, mean(all.map(({ roundTripMs }) => roundTripMs)))
    const lost = all.flatMap(({ loss }) => loss ?? [])
    if (lost.length > 0) losses.say(a, b, mean(lost))
  }
  for (const name of [...unknown.keys()].slice(0, 5))
    telling.note(`${table.file}: ${places.unknown(name)}. Its rows are not used`)
  if (unknown.size > 5) telling.note(`${table.file}: ${unknown.size - 5} more names are no sites here`)
}

const mean = (values: readonly number[]): number =>
  values.reduce((sum, each) => sum + each, 0) / values.length

/** A value for each pair of sites, in both directions the same. */
class Pairs {
  readonly #size: number
  /** The value of each pair of sites `a` and `b`, at the index `a * size + b`. */
  readonly #values: Float64Array
  /**
   * For each pair of sites, how specific the mesh.yaml entry is that set its value (a site is more specific than an
   * area), or -1 while the pair has no value.
   */
  readonly #ranks: Int8Array

  constructor(size: number) {
    this.#size = size
    this.#values = new Float64Array(size * size)
    this.#ranks = new Int8Array(size * size).fill(-1)
  }

  /**
   * Sets the value of all pairs between `a` and `b`. An entry for a site overrides an entry for an area. Among equally
   * specific entries, the later entry wins.
   */
  say(a: Found, b: Found, value: number): void {
    const rank = a.rank + b.rank
    for (const one of a.sites)
      for (const other of b.sites) {
        const at = this.#at(one, other)
        if (one === other || (this.#ranks[at] ?? 0) > rank) continue
        this.#ranks[at] = rank
        this.#values[at] = value
      }
  }

  of(a: number, b: number): number | undefined {
    return this.#ranks[this.#at(a, b)] === -1 ? undefined : this.#values[this.#at(a, b)]
  }

  fill(otherwise: (a: number, b: number) => number): Matrix {
    const sites = Array.from({ length: this.#size }, (_, site) => site)
    return sites.map((a) => sites.map((b) => (a === b ? 0 : (this.of(a, b) ?? otherwise(a, b)))))
  }

  #at(a: number, b: number): number {
    return Math.min(a, b) * this.#size + Math.max(a, b)
  }
}

/**
 * Returns the matrix of round trips. A pair without a stated value gets the sum of both sites' pings, or else the value
 * for the whole network, or else the shortest path through other sites.
 */
function fillTimes({ roundTrip }: MeshFile, sites: readonly Site[], times: Pairs, telling: Telling): Matrix {
  // The notes about estimated round trips name each pair of sites by its areas (groups of sites), if the sites have
  // areas.
  const estimated: string[] = []
  const assumed: string[] = []
  const ways = roundTrip === undefined ? shortestWays(times, sites.length) : undefined
  const matrix = times.fill((a, b) => {
    const one = sites[a]
    const other = sites[b]
    if (one?.pingMs !== undefined || other?.pingMs !== undefined)
      return (one?.pingMs ?? 0) + (other?.pingMs ?? 0)
    if (roundTrip !== undefined) return roundTrip
    const way = ways?.[a]?.[b] ?? Infinity
    const isKnown = Number.isFinite(way)
    if (a < b) (isKnown ? estimated : assumed).push(`${one?.area || one?.name}–${other?.area || other?.name}`)
    return isKnown ? way : ASSUMED_MS
  })
  if (estimated.length > 0)
    telling.note(
      `round trips of ${counted(estimated.length, 'pair')} are estimated through other sites: ${several([...new Set(estimated)])}`,
    )
  if (assumed.length > 0)
    telling.note(
      `round trips of ${counted(assumed.length, 'pair')} are not known, ${ASSUMED_MS} ms assumed: ${several([...new Set(assumed)])}`,
    )
  return matrix
}

/**
 * Returns the shortest paths between all sites, by the Floyd-Warshall algorithm over the pairs with a stated round
 * trip.
 */
function shortestWays(times: Pairs, size: number): Matrix {
  const ways = Array.from({ length: size }, (_, a) =>
    Array.from({ length: size }, (__, b) => (a === b ? 0 : (times.of(a, b) ?? Infinity))),
  )
  for (const through of ways.keys())
    for (const row of ways) {
      const first = row[through] ?? Infinity
      if (first === Infinity) continue
      for (const [to, second] of (ways[through] ?? []).entries())
        if (first + second < (row[to] ?? Infinity)) row[to] = first + second
    }
  return ways
}
