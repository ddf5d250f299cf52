/**
 * Implements `policy show`, `policy apply` and `policy rollback`. A rollback creates a new version with the content of
 * an earlier version.
 */
import { refuse } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import { resolved, spelledOut, writtenOf } from '../../placement/policy/site-policy.ts'
import type { Call } from '../../rpc/call.ts'
import type { PolicyView } from '../../rpc/operations/balance.ts'
import { changeSite, tryToCatchUp } from '../../toolkit/logs.ts'
import { atNamedSite } from '../../toolkit/ask-site.ts'
import { basedOn } from '../../state/basis.ts'
import type { Context, Handlers } from './context.ts'

/** The timeout of a forwarded request, which allows for two reads of the site's log and a proposal over a slow link. */
const timeoutMs = 9_000

type Version = { readonly version: number; readonly text: string; readonly restores?: number }
type Change = {
  readonly site?: string | undefined
  readonly dryRun: boolean
  readonly ifVersion?: number | undefined
}

export const POLICY = {
  *'policy.show'(context, call) {
    yield* atNamedSite(context, call, { timeoutMs })
    const { timeZone } = context.config.limits
    return {
      ...show(context, versionOf(context, call.params.version)),
      ...(timeZone && { timeZone: timeZone() }),
    }
  },

  *'policy.apply'(context, call) {
    yield* atChangingSite(context, call)
    return yield* change(context, call.params, { text: JSON.stringify(call.params.policy) })
  },

  *'policy.rollback'(context, call) {
    yield* atChangingSite(context, call)
    // A second rollback goes further back, instead of undoing the first.
    const { version, restores: now = version } = versionOf(context)
    const { version: restores = now - 1 } = call.params
    const why = 'the default policy is in force, and no version comes before it'
    if (restores < 0) refuse({ code: 'USAGE', why, next: showCommand(call.params.site) })
    return yield* change(context, call.params, { text: versionOf(context, restores).text, restores })
  },
} satisfies Handlers

const showCommand = (site: string | undefined): string => `godwit policy show${site ? ` --site ${site}` : ''}`

/**
 * Forwards the call to the named site if necessary. The handler continues only there, and only if that site's feature
 * level supports policies.
 */
function* atChangingSite(context: Context, call: Call<Change>): Routine {
  yield* atNamedSite(context, call, { timeoutMs, check: showCommand(call.params.site) })
}

function* change(context: Context, params: Change, policy: Omit<Version, 'version'>): Routine<PolicyView> {
  const { agreement, config, ports } = context
  const { dryRun, ifVersion } = params
  const before = versionOf(context)
  if (ifVersion !== undefined && ifVersion !== before.version)
    refuse({ code: 'STALE', what: 'the policy', expected: `${ifVersion}`, found: `${before.version}` })
  const read = ifVersion !== undefined && basedOn(agreement.site, ifVersion)
  const isSame = policy.text === before.text
  const view = show(context, { ...policy, version: before.version + Number(!isSame) })
  const changed = changesOf(show(context, before).effective, view.effective)
  if (isSame) return { ...view, changed }
  const atMs = Math.floor(ports.clock.wallMs())
  yield* changeSite(context, { kind: 'site-policy', ...policy, ...read, atMs }, dryRun)
  if (dryRun) return { ...view, changed }
  yield* tryToCatchUp(context, 'site')
  const isApplied = (each: Version): boolean => each.text === policy.text && each.version > before.version
  const { version } = agreement.site.state.policies?.findLast(isApplied) ?? view
  const site = config.identity.siteName
  ports.events.record('policy-changed', { site, version, changes: changed.join('; ') })
  return { ...show(context, { ...policy, version }), changed }
}

function changesOf(before: PolicyView['effective'], after: PolicyView['effective']): string[] {
  const flat = ({
    prices: _prices,
    thresholds,
    ...others
  }: typeof before): Record<string, string | number | boolean | undefined> => ({ ...others, ...thresholds })
  const old = flat(before)
  return [
    ...Object.entries(flat(after)).flatMap(([key, value]) =>
      value === old[key] ? [] : `${key}: ${old[key]} to ${value}`,
    ),
    ...(JSON.stringify(before.prices) === JSON.stringify(after.prices)
      ? []
      : [`prices: ${after.prices ? 'a new table' : 'removed'}`]),
  ]
}

/**
 * Returns a version of the site's policy, by default the current version.
 * @throws GodwitError NOT_FOUND
 */
function versionOf({ agreement, config }: Context, number?: number): Version {
  const all = [{ version: 0, text: '{}' }, ...(agreement.site.state.policies ?? [])]
  const check = showCommand(config.identity.siteName)
  return (
    all.findLast(({ version }) => version === (number ?? version)) ??
    refuse({ code: 'NOT_FOUND', what: 'version of the policy', name: String(number), check })
  )
}

function show({ agreement, config }: Context, { text, version }: Version): PolicyView {
  const written = writtenOf(text)
  const versions = (agreement.site.state.policies ?? []).map((each) => ({
    version: each.version,
    appliedAt: new Date(each.atMs).toISOString(),
    restores: each.restores ?? null,
  }))
  return {
    site: config.identity.siteName,
    version,
    written,
    effective: spelledOut(resolved(written)),
    versions,
  }
}
