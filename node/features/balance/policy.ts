/** `policy show`, `apply` and `rollback`. A rollback is a new version with the keys of an earlier one. */
import { PLACEMENT } from '../../../protocols/features.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { resolved, spelledOut, writtenOf } from '../../placement/policy/site-policy.ts'
import type { CallCb } from '../../rpc/call.ts'
import type { PolicyView } from '../../rpc/operations/balance.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { atNamedSite } from '../../toolkit/old/ask-site.ts'
import { basedOn } from '../../state/basis.ts'

/** Two reads of the site's log and a proposal, over a slow link. */
const timeoutMs = 9_000

type Version = { readonly version: number; readonly text: string; readonly restores?: number }
type Change = CallCb<
  { readonly site?: string | undefined; readonly dryRun: boolean; readonly ifVersion?: number | undefined },
  PolicyView
>

export const POLICY = {
  'policy.show': (context, call) =>
    atNamedSite(context, call, { timeoutMs }, () =>
      call.done(ok(show(context, versionOf(context, call.params.version)))),
    ),

  'policy.apply': (context, call) =>
    change(context, call, () => ({ text: JSON.stringify(call.params.policy) })),

  'policy.rollback': (context, call) =>
    change(context, call, () => {
      // A second rollback goes further back, instead of undoing the first.
      const { version, restores: now = version } = versionOf(context)
      const { version: restores = now - 1 } = call.params
      if (restores < 0)
        refuse({
          code: 'USAGE',
          why: 'the default policy is in force, and no version comes before it',
          next: showCommand(call.params.site),
        })
      return { text: versionOf(context, restores).text, restores }
    }),
} satisfies HandlersCb

const showCommand = (site: string | undefined): string => `godwit policy show${site ? ` --site ${site}` : ''}`

function change(context: Context, call: Change, wanted: () => Omit<Version, 'version'>): void {
  const { agreement, config, ports } = context
  const { done, params } = call
  atNamedSite(context, call, { timeoutMs, check: showCommand(params.site) }, () => {
    const off = agreement.site.lacks(PLACEMENT)
    if (off !== undefined) return done(failed(off))
    const [before, policy] = [versionOf(context), wanted()]
    const { ifVersion } = params
    if (ifVersion !== undefined && ifVersion !== before.version)
      refuse({ code: 'STALE', what: 'the policy', expected: `${ifVersion}`, found: `${before.version}` })
    const read = ifVersion !== undefined && basedOn(agreement.site, ifVersion)
    const isSame = policy.text === before.text
    const view = show(context, { ...policy, version: before.version + Number(!isSame) })
    const changed = changesOf(show(context, before).effective, view.effective)
    if (isSame || params.dryRun) return done(ok({ ...view, changed }))
    agreement.proposeSite(
      { kind: 'site-policy', ...policy, ...read, atMs: Math.floor(ports.clock.wallMs()) },
      (outcome) => {
        if (!outcome.ok) return done(outcome)
        withCurrent(context, ['site'], () => {
          const { version } =
            agreement.site.state.policies?.findLast(
              (each) => each.text === policy.text && each.version > before.version,
            ) ?? view
          ports.events.record('policy-changed', {
            site: config.identity.siteName,
            version,
            changes: changed.join('; '),
          })
          done(ok({ ...show(context, { ...policy, version }), changed }))
        })
      },
    )
  })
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

/** Without a number, the one in force. @throws GodwitError NOT_FOUND */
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
