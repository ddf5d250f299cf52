/**
 * Builds the sites of a plan from the rows of mesh.yaml and of its tables, and resolves the names of sites and areas in
 * the rest of the file.
 */
import { nearest } from '../../node/base/config/yaml.ts'
import { NAME_LENGTH_MAX } from '../../protocols/limits.ts'
import { several, type Path, type Table, type Telling } from './faults.ts'
import { type MeshFile, PEERS_MAX, SITES_MAX, type SiteRow, type SiteValues } from './mesh-file.ts'
import type { PlannedSite } from './mesh-plan.ts'
import { labelOf } from './names.ts'
import { siteRows } from './site-table.ts'

export type Site = Omit<PlannedSite, 'witness'> & {
  readonly witness: string | undefined
  readonly pingMs: number | undefined
  readonly loss: number
  readonly line: string
}

/**
 * The indexes of the sites that a name refers to. `rank` is the name's specificity: 2 for one site, 1 for an area, and
 * 0 for all sites.
 */
export type Found = { readonly sites: readonly number[]; readonly rank: 0 | 1 | 2 }

/** Returns the lookup key of a name, which is the same for `shop-07` and `Shop 7`. */
const keyOf = (typed: string): string => labelOf(typed).replaceAll(/(?<=^|-)0+(?=\d)/g, '')

export class Places {
  readonly sites: readonly Site[]
  readonly #all: readonly number[]
  readonly #sites: ReadonlyMap<string, number>
  readonly #areas = new Map<string, { readonly name: string; readonly sites: number[] }>()

  constructor(sites: readonly Site[], groups: readonly (readonly [name: string, site: number])[]) {
    this.sites = sites
    this.#all = sites.map((_, at) => at)
    this.#sites = new Map(sites.map(({ name }, at) => [keyOf(name), at]))
    for (const [name, site] of groups) {
      const area = this.#areas.get(keyOf(name))
      if (area === undefined) this.#areas.set(keyOf(name), { name, sites: [site] })
      else if (!area.sites.includes(site)) area.sites.push(site)
    }
  }

  /** Looks a name up as a site, or else as an area. The name `all` means every site. */
  find(typed: string): Found | undefined {
    const site = this.#sites.get(keyOf(typed))
    if (site !== undefined) return { sites: [site], rank: 2 }
    const area = this.#areas.get(keyOf(typed))
    if (area !== undefined) return { sites: area.sites, rank: 1 }
    return keyOf(typed) === 'all' ? { sites: this.#all, rank: 0 } : undefined
  }

  /**
   * Returns the sites that these names refer to, without duplicates.
   * @param path The path of the list in mesh.yaml, for errors.
   */
  findAll(names: readonly string[], path: Path, telling: Telling): number[] {
    const lists = names.map((typed, index) => {
      const found = this.find(typed)
      if (found === undefined) telling.fault([...path, index], this.unknown(typed))
      return found?.sites ?? []
    })
    return [...new Set([...new Set(lists)].flat())]
  }

  /** Returns the error message for an unknown name. */
  unknown(typed: string, what = 'site or area', others: readonly string[] = []): string {
    const areas = [...this.#areas.values()].map(({ name }) => name)
    return unknownName(typed, what, [...this.sites.map(({ name }) => name), ...areas, ...others])
  }
}

export function unknownName(typed: string, what: string, known: readonly string[]): string {
  const near = nearest(typed, known)
  const hint =
    near === undefined
      ? known.length > 0
        ? `: there are ${several(known, 8)}`
        : ''
      : `; did you mean ${near}?`
  return `no ${what} is named ${typed}${hint}`
}

const DEFAULTS = { peers: 1, mbit: 100, loss: 0.001, cpus: 4, memoryMiB: 16 * 1024 }

type Named = {
  readonly typed: string
  readonly group: string
  readonly values: SiteValues
  /** Whether these values come from a row about this site alone. */
  readonly isOne: boolean
  readonly refuse: (why: string) => void
}

/**
 * Builds the plan's sites. `found` has the site names from the tables of round trips, which are used if the file has no
 * `sites`.
 */
export function planSites(
  { defaults, sites }: MeshFile,
  tables: ReadonlyMap<string, Table>,
  found: readonly string[],
  telling: Telling,
): Places {
  const rows = sites ?? [{ names: [...found] }]
  // The limit on the number of sites is checked before the rows of mesh.yaml are expanded. A row about a single site is
  // not counted, because it may refer to a site of another row.
  const count = rows.reduce((sum, row: SiteRow) => sum + (row.count ?? row.names?.length ?? 0), 0)
  if (count > SITES_MAX) telling.fault(['sites'], `${count} sites, over ${SITES_MAX}`)
  const named = joined(rows.flatMap((row, at) => namesOf(row, ['sites', at], tables, telling)))
  if (named.length > SITES_MAX) telling.fault(['sites'], `${named.length} sites, over ${SITES_MAX}`)
  const all = named.map(({ group, typed, values }) =>
    siteOf(labelOf(typed), labelOf(values.area ?? defaults.area ?? group), values, defaults),
  )
  const groups = named.flatMap(({ group, values }, at) =>
    [...new Set([values.area ?? defaults.area ?? '', group])].flatMap((name): [string, number][] =>
      name === '' ? [] : [[name, at]],
    ),
  )
  if (all.length === 0) telling.fault(['sites'], 'a network has at least one site')
  const peers = all.reduce((sum, site) => sum + site.peers, 0)
  if (peers > PEERS_MAX) telling.fault(['sites'], `${peers} peers, over ${PEERS_MAX}`)
  const renamed = named.filter(({ typed }) => labelOf(typed) !== typed.toLowerCase())
  if (renamed.length > 0)
    telling.note(
      `sites have names like hosts: ${several(renamed.map(({ typed }) => `${labelOf(typed)} for ${typed}`))}`,
    )
  const without = named.filter(({ values }) => !hasRate(values) && !hasRate(defaults))
  if (without.length > 0) {
    const names = several(without.map(({ typed }) => labelOf(typed)))
    telling.note(`no rate is given for ${names}: ${DEFAULTS.mbit} Mbit/s down and up`)
  }
  return new Places(all, groups)
}

/**
 * Merges the entries from mesh.yaml and its tables into one entry for each site. A row about a single site overrides
 * the values from an earlier row or table about several sites.
 */
function joined(named: readonly Named[]): Named[] {
  const sites = new Map<string, Named>()
  for (const each of named) {
    const { isOne, refuse, typed, values } = each
    const name = labelOf(typed)
    const earlier = sites.get(keyOf(name))
    if (name === '')
      refuse(`${typed} has no letter from a to z and no digit: sites are named like hosts, such as kiel-2`)
    else if (name.length > NAME_LENGTH_MAX) refuse(`a name has at most ${NAME_LENGTH_MAX} characters`)
    else if (earlier === undefined) sites.set(keyOf(name), each)
    else if (isOne && !earlier.isOne)
      sites.set(keyOf(name), { ...earlier, values: changed(earlier.values, values), isOne })
    else if (earlier.typed === typed) refuse(`${typed} is there twice`)
    else refuse(`${typed} and ${earlier.typed} have the same name, ${name}`)
  }
  return [...sites.values()]
}

/** Returns `values` overridden by `by`. A new `rate` also replaces `down` and `up`. */
const changed = (values: SiteValues, by: SiteValues): SiteValues => ({
  ...values,
  ...(by.rate !== undefined && { down: undefined, up: undefined }),
  ...by,
})

const hasRate = ({ down, rate, up }: SiteValues = {}): boolean =>
  rate !== undefined || (down ?? up) !== undefined

function siteOf(name: string, area: string, own: SiteValues, defaults: SiteValues): Site {
  const value = <K extends keyof SiteValues>(key: K): SiteValues[K] => own[key] ?? defaults[key]
  const rate = (way: 'up' | 'down'): number =>
    own[way] ?? own.rate?.[way] ?? defaults[way] ?? defaults.rate?.[way] ?? DEFAULTS.mbit
  return {
    name,
    area,
    peers: value('peers') ?? DEFAULTS.peers,
    upMbit: rate('up'),
    downMbit: rate('down'),
    cpus: value('cpus') ?? DEFAULTS.cpus,
    memoryMiB: Math.round(value('memory') ?? DEFAULTS.memoryMiB),
    pingMs: value('ping'),
    loss: value('loss') ?? DEFAULTS.loss,
    line: value('line') ?? '',
    witness: value('witness'),
    ...(value('metered') === true && { metered: true }),
  }
}

function namesOf(row: SiteRow, path: Path, tables: ReadonlyMap<string, Table>, telling: Telling): Named[] {
  const { count, csv, name, names, ...values } = row
  const refuse = (why: string): void => telling.fault(path, why)
  const given = [name, names, csv].filter((each) => each !== undefined).length
  if (given !== 1)
    refuse(
      given === 0
        ? 'a site needs a name: `name`, `names` or `csv`'
        : 'has more than one of `name`, `names` and `csv`',
    )
  if (count !== undefined && name === undefined) refuse('`count` needs a `name`')
  const table = csv === undefined ? undefined : tables.get(csv)
  if (table !== undefined)
    return siteRows(table, telling).map((each) => ({
      typed: each.name.text,
      group: '',
      values: changed(values, each.values),
      isOne: false,
      refuse: (why) => telling.cellFault(table, each.name, why),
    }))
  const isOne = name !== undefined && count === undefined
  const one = (typed: string, group = ''): Named => ({ typed, group, values, isOne, refuse })
  if (name !== undefined && count !== undefined)
    return Array.from({ length: count }, (_, at) => one(`${name}-${at + 1}`, name))
  return [...(names ?? []), ...(name === undefined ? [] : [name])].map((typed) => one(typed))
}
