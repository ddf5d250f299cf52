/** Handles `owner-key`, which names the key for which a site's hosts seal what only its owner may read in a backup. */
import { PROTECTED_SITES } from '../../../protocols/features.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { SiteState } from '../../state/site.ts'
import { atNamedSite } from '../../toolkit/ask-site.ts'
import { changeSite, tryToCatchUp } from '../../toolkit/logs.ts'
import { fingerprintOf } from '../../vm/user-data/owner-key.ts'
import type { Context, Handlers } from './context.ts'

export const OWNER_KEY = {
  *'owner-key.show'(context, call) {
    yield* atNamedSite(context, call)
    refuseIf(context.agreement.site.lacks(PROTECTED_SITES))
    return viewOf(context, context.agreement.site.state.owner)
  },

  *'owner-key.set'(context, call) {
    const { dryRun, file, isFirst, key, site } = call.params
    yield* atNamedSite(context, call, { check: `godwit owner-key show --site ${site}` })
    const { agreement, config, ports } = context
    const before = agreement.site.state.owner?.key
    const owner = { key, ...(file !== undefined && { file }) }
    yield* changeSite(context, { kind: 'site-owner', owner, ...(isFirst && { isFirst }) }, dryRun)
    if (dryRun) return viewOf(context, owner)
    yield* tryToCatchUp(context, 'site')
    const shown = viewOf(context, isFirst ? agreement.site.state.owner : owner)
    if (shown.key === key && key !== before)
      ports.events.record('owner-key-set', { site: config.identity.siteName, fingerprint: shown.fingerprint })
    return shown
  },
} satisfies Handlers

function viewOf({ config }: Context, owner: SiteState['owner']): Answer<'owner-key.show'> {
  const { siteName: site } = config.identity
  if (owner === undefined)
    refuse({ code: 'NOT_FOUND', what: "owner's key of site", name: site, check: 'godwit owner-key create' })
  return { site, fingerprint: fingerprintOf(owner.key), key: owner.key, file: owner.file ?? '' }
}
