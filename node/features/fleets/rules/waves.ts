/** Turns a draft into the next revision: numbers the revision, and assigns a wave to each site whose VMs change. */
import { FLEET_IMAGES_MAX } from '../../../../protocols/limits.ts'
import { must, refuse } from '../../../../protocols/outcome.ts'
import { compare } from '../../../base/collections.ts'
import { amountOf } from '../../../state/fleets/fleet-judge.ts'
import { anyTermsOf } from './host-terms.ts'
import type { Revision, SiteRow, RenderedRevision } from './revision.ts'
import { columnKey, rolloutOf } from './template.ts'

/**
 * A revision that has no number and no waves yet. `prune` lists the sites that must stop their VMs, besides the sites
 * that earlier revisions have pruned.
 */
export type Draft = Pick<Revision, 'fleet' | 'images' | 'project' | 'restores' | 'sites' | 'template'> & {
  readonly prune?: readonly string[]
}

export type Published = {
  /** The fleet's current state, on which the next revision builds, as the operation `fleet.base` returns it. */
  readonly base: {
    readonly mesh: string
    readonly next: number
    readonly available: readonly string[]
    readonly ahead: readonly string[]
  }
  readonly stable?: Revision | undefined
  readonly candidate?: Revision | undefined
}

type Row = Pick<SiteRow, 'values'> & { readonly name: string }

const AMOUNT = /^(\d{1,5}|(\d{1,2}(\.\d{1,3})?|100) ?%)$/

const usage = (why: string): never => refuse({ code: 'USAGE', why })

/** @throws GodwitError USAGE */
export function planRevision(
  { base, candidate, stable }: Published,
  { prune = [], ...draft }: Draft,
): Revision {
  const { maxFailed, waves } = must(rolloutOf(draft.template))
  const rows = Object.entries(draft.sites).map(([name, row]) => ({ name, ...row }))
  const mistake = mistakeIn({ maxFailed, waves }, rows)
  if (mistake) usage(`fleet ${draft.fleet}: ${mistake.path.join('.')}: ${mistake.why}`)
  if (Object.keys(draft.images).length > FLEET_IMAGES_MAX)
    usage(`fleet ${draft.fleet} has more than ${FLEET_IMAGES_MAX} images`)
  const changed = rows.filter(({ name }) => {
    const before = stable && anyTermsOf(stable, name)
    const after = must(anyTermsOf(draft, name))
    return !before?.ok || effectOf(before.value) !== effectOf(after) || base.ahead.includes(name)
  })
  const pruned = [...new Set([...Object.keys({ ...stable?.pruned, ...candidate?.pruned }), ...prune])].filter(
    (name) => !Object.hasOwn(draft.sites, name),
  )
  const stopping = pruned
    .filter((name) => !Object.hasOwn(stable?.pruned ?? {}, name))
    .map((name) => ({ name, values: stable?.sites[name]?.values ?? {} }))
  // A site that leaves the fleet and stops its VMs does not test a new image, so it comes after the first wave of sites
  // that run the image.
  const planned = planWaves(waves, changed.length > 0 ? changed : stopping, new Set(base.available))
  if (changed.length > 0 && stopping.length > 0)
    (planned[Math.max(1, planned.length - 1)] ??= []).push(...stopping.map(({ name }) => name))
  const waveOf = new Map(planned.flatMap((names, at) => names.map((name) => [name, { wave: at + 1 }])))
  return {
    ...draft,
    mesh: base.mesh,
    number: base.next,
    sites: Object.fromEntries(
      rows.map(({ name, sealed, values }) => [
        name,
        { values, ...(sealed !== undefined && { sealed }), ...waveOf.get(name) },
      ]),
    ),
    pruned: Object.fromEntries(pruned.map((name) => [name, { ...waveOf.get(name) }])),
    waves: planned.length,
    maxFailed,
  }
}

/**
 * Returns the sites of each wave. A count or a share includes the earlier waves. It selects only available sites, if
 * there are any, because the wave would have to wait for an unavailable site. Sites that are left over come last. No
 * wave is empty.
 */
export function planWaves(
  rules: readonly string[],
  rows: readonly Row[],
  available: ReadonlySet<string>,
): string[][] {
  const left = new Set(rows.toSorted((a, b) => compare(a.name, b.name)))
  const ready = rows.filter(({ name }) => available.has(name))
  const pool = new Set(ready.length > 0 ? ready : rows)
  const waves = [...rules, '100%'].map((rule) => {
    const free = [...left.intersection(pool)].sort((a, b) => compare(a.name, b.name))
    const count = Math.max(0, Math.ceil(amountOf(rule, pool.size)) - (pool.size - free.length))
    const taken = /^100 ?%$/.test(rule)
      ? [...left]
      : AMOUNT.test(rule)
        ? free.slice(0, count)
        : [...left].filter(selectorOf(rule))
    for (const row of taken) left.delete(row)
    return taken.map(({ name }) => name)
  })
  return waves.filter((names) => names.length > 0)
}

/**
 * Returns the first mistake in `maxFailed` or `waves`. A selector that matches no row is a mistake, because a misspelt
 * selector would skip the pilot sites.
 */
export function mistakeIn(
  { maxFailed, waves }: { readonly maxFailed: string; readonly waves: readonly string[] },
  rows: readonly Pick<SiteRow, 'values'>[],
): { readonly path: readonly (string | number)[]; readonly why: string } | undefined {
  if (!AMOUNT.test(maxFailed))
    return { path: ['update', 'maxFailed'], why: 'must be a number or a share: 3, 2%' }
  for (const [at, rule] of waves.entries()) {
    const path = ['update', 'waves', at]
    if (AMOUNT.test(rule) ? amountOf(rule, 1) === 0 : !rule.includes('='))
      return { path, why: 'must be a number or a share above 0, or COLUMN = VALUE: 3, 10%, ring = pilot' }
    if (rule.includes('=') && rows.length > 0 && !rows.some(selectorOf(rule)))
      return { path, why: `no site has ${rule}` }
  }
  return undefined
}

function selectorOf(rule: string): (row: Pick<SiteRow, 'values'>) => boolean {
  const at = rule.indexOf('=')
  const column = columnKey(rule.slice(0, at))
  const value = rule
    .slice(at + 1)
    .trim()
    .toLowerCase()
  return ({ values }) => Object.hasOwn(values, column) && values[column]?.toLowerCase() === value
}

/**
 * Serializes the settings that affect a site's VMs. The window and the checks are left out, because they only control
 * how an update is made.
 */
const effectOf = ({ count, digest, locked }: Partial<RenderedRevision>): string =>
  JSON.stringify([digest, count, locked])
