/** Compares a fleet's files with a published revision, and with the state of the fleet's sites. */
import { mapAtOnce } from '../../../storage/files/system/at-once.ts'
import { listed } from '../../base/text.ts'
import type { Draft } from '../../features/fleets/rules/waves.ts'
import type { FleetSite } from '../../rpc/operations/fleet-sites.ts'
import type { FleetSiteView } from '../../rpc/operations/rollouts.ts'
import type { Session } from '../session.ts'
import type { Difference } from './entry.ts'
import { ANSWER_MS, differences, isAway } from './kind.ts'
import { hasOutsider } from '../../state/fleets/fleet-troubles.ts'
import { unless } from '../failures.ts'
import { valueAt } from '../../base/config/yaml.ts'
import type { Source } from './documents.ts'
import { type Rendered, termsOf } from '../../features/fleets/rules/render.ts'
import type { Revision } from '../../features/fleets/rules/revision.ts'
import { lossesOfFailover, lossesOfRule } from '../../vm/protection/protection-losses.ts'

/**
 * Returns the differences between two drafts of a fleet's revision. Sealed secrets and the waves of the rollout are
 * ignored, because they differ in every revision.
 */
export function changesSince(before: Draft | undefined, after: Draft): Difference[] {
  const ids = (draft?: Draft): object =>
    Object.fromEntries(
      Object.entries(draft?.images ?? {}).map(([name, { image }]) => [name, image.slice(0, 12)]),
    )
  const [old, now] = [before, after].map((draft) => new Map(Object.entries(draft?.sites ?? {})))
  const rows = Object.keys({ ...before?.sites, ...after.sites }).flatMap((site) => {
    const live = old?.get(site)?.values
    const file = now?.get(site)?.values
    return at(
      site,
      live && file ? differences(live, file, 'site') : differences(null, file ? 'added' : 'removed', 'row'),
    )
  })
  return [
    ...differences(before?.template ?? after.template, after.template).map(byLines),
    ...differences(ids(before), ids(after), 'image').filter(({ file }) => file !== null),
    ...grouped(rows),
  ]
}

/** Returns the protection that the files take from the VMs of a revision, each loss once for all sites. */
export function lossesSince(
  before: Revision | undefined,
  sites: readonly { readonly name: string; readonly rendered?: Rendered }[],
): string[] {
  const losses = sites.flatMap(({ name, rendered }) => {
    const terms = before && rendered && termsOf(before, name)
    if (rendered === undefined || !terms?.ok) return []
    const old = terms.value.spec
    const now = rendered.spec
    return [
      ...lossesOfRule(old.protect ?? {}, now.protect ?? {}),
      ...lossesOfFailover(old.failover, now.failover),
    ]
  })
  return [...new Set(losses)]
}

/**
 * Returns whether the files say the same as a revision, apart from the spelling of unquoted values. Revisions of
 * release 0.2.0 have 10 and true where a file has `010` and `True`. Such a file must not start a rollout by itself,
 * because a rollout restarts VMs and replaces their system disks.
 */
export function saysTheSame(before: Draft | undefined, after: Draft, source: Source): boolean {
  const isOfVms = valueAt(source.value, ['vm']) !== undefined
  const template = isOfVms
    ? spelledAs(before?.template, after.template, source.withoutSpelling())
    : after.template
  return changesSince(before, { ...after, template: template as Draft['template'] }).length === 0
}

/** Returns `typed` with the published value in each place where YAML's own reading, `parsed`, equals that value. */
function spelledAs(published: unknown, typed: unknown, parsed: unknown): unknown {
  if (typeof typed !== 'object' || typed === null) return published === parsed ? published : typed
  const inner = (value: unknown, key: number | string): unknown =>
    spelledAs(valueAt(published, [key]), value, valueAt(parsed, [key]))
  if (Array.isArray(typed)) return typed.map((value, index) => inner(value, index))
  return Object.fromEntries(Object.entries(typed).map(([key, value]) => [key, inner(value, key)]))
}

/** Trims a difference between multi-line texts to the range from the first differing line to the last. */
function byLines(difference: Difference): Difference {
  const { file, live } = difference
  if (typeof live !== 'string' || typeof file !== 'string' || !file.includes('\n')) return difference
  const before = live.split('\n')
  const after = file.split('\n')
  while (before.length > 0 && before[0] === after[0]) for (const lines of [before, after]) lines.shift()
  while (before.length > 0 && before.at(-1) === after.at(-1)) for (const lines of [before, after]) lines.pop()
  return { ...difference, live: before.join('\n') || null, file: after.join('\n') || null }
}

/** The states into which a site's local staff can put the fleet. They are reported as drift. */
const BY_STAFF: readonly string[] = ['held', 'stopped', 'left']

/**
 * In a fleet of up to this many sites, every site is asked for its local changes (drift), because its report may be
 * some seconds old. In a larger fleet, only the sites that report changes are asked.
 */
const ALL_ASKED_MAX = 64

export async function driftOf(
  session: Session,
  sites: readonly FleetSiteView[],
): Promise<{ drift: Difference[]; notes: string[] }> {
  const silent = new Set<string>()
  const found = await mapAtOnce(sites, async ({ changes, conflicts, contact, fleet, site, state }) => {
    const isAsked = contact === 'reachable' && (changes > 0 || sites.length <= ALL_ASKED_MAX)
    const shown = isAsked
      ? await fleetAt(session, fleet, site).catch((error: unknown) => {
          if (!isAway(error)) throw error
          silent.add(site)
        })
      : undefined
    const now = shown?.state ?? state
    const ofState = BY_STAFF.includes(now) ? differences(now, 'current', 'state', 'drift') : []
    const ofKeys = shown
      ? shown.changes.flatMap((each) =>
          differences(
            each.site,
            each.files,
            each.vm === fleet ? each.key : `${each.vm}.${each.key}`,
            each.conflict ? 'conflict' : 'drift',
          ),
        )
      : differences(changes, 0, 'the number of changed keys', conflicts > 0 ? 'conflict' : 'drift')
    return at(site, [...ofState, ...ofKeys])
  })
  const troubled = Map.groupBy(sites, ({ contact, site, state }) =>
    contact !== 'reachable'
      ? contact
      : silent.has(site)
        ? 'no answer'
        : ['blocked', 'failed', 'stuck'].includes(state)
          ? state
          : '',
  )
  troubled.delete('')
  return {
    drift: grouped(found.flat()),
    notes: [
      ...[...troubled].map(([state, all]) => `${state}: ${listed(all.map(({ site }) => site))}`),
      ...sites.filter(hasOutsider).map(({ site, why }) => `${site}: ${why}`),
    ],
  }
}

/** Fetches the state of a fleet at one site, or undefined if the site does not have the fleet. */
export const fleetAt = (session: Session, name: string, site: string): Promise<FleetSite | undefined> =>
  unless(['NOT_FOUND'], session.get('fleet.site', { name, site }, ANSWER_MS))

const at = (site: string, found: readonly Difference[]): Difference[] =>
  found.map((each) => ({ ...each, sites: [site] }))

/** Merges equal differences of several sites, so that they are printed as one line. */
const grouped = (all: readonly Difference[]): Difference[] =>
  [...Map.groupBy(all, ({ sites: _sites, ...rest }) => JSON.stringify(rest)).values()].map((same) => ({
    ...(same[0] as Difference),
    sites: same.flatMap(({ sites = [] }) => sites),
  }))
