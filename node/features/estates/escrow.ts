/** Shows and changes a site's escrow: the other sites that may have its secrets, for `site protect --share-secrets`. */
import { PROTECTED_SITES } from '../../../protocols/features.ts'
import { refuseIf } from '../../../protocols/outcome.ts'
import type { Answer } from '../../rpc/operations.ts'
import { siteOfTarget } from '../../state/replica-targets.ts'
import { atNamedSite, findSite } from '../../toolkit/ask-site.ts'
import { proposeMesh, proposeSite, tryToCatchUp } from '../../toolkit/logs.ts'
import { siteRule } from '../../vm/protection/site-rule.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { Context, Handlers } from './context.ts'

export const ESCROW = {
  *'escrow.show'(context, call) {
    yield* atNamedSite(context, call)
    refuseIf(context.agreement.mesh.lacks(PROTECTED_SITES))
    return viewOf(context)
  },

  *'escrow.set'(context, call) {
    yield* atNamedSite(context, call)
    const { site, siteName } = context.config.identity
    const { sites } = call.params
    const escrow = sites.map((name) => findSite(context, name).id).filter((id) => id !== site)
    refuseIf(context.agreement.mesh.lacks(PROTECTED_SITES))
    yield* proposeSite(context, { kind: 'site-share', escrow })
    yield* proposeMesh(context, { kind: 'site-escrow', site, escrow })
    context.ports.events.record('escrow-set', { site: siteName, sites: sites.join(', ') })
    yield* tryToCatchUp(context, 'mesh', 'site')
    return viewOf(context, escrow)
  },
} satisfies Handlers

function viewOf({ agreement, config }: Context, given?: readonly string[]): Answer<'escrow.show'> {
  const { site, siteName } = config.identity
  const mesh = agreement.mesh.state
  const { escrow = [], protect, vms } = agreement.site.state
  const rules = [siteRule(protect), ...Object.values(vms).map((vm) => specOf(vm).protect)]
  const holders = rules.flatMap((rule) => rule?.replicas ?? []).map((each) => siteOfTarget(mesh, each, site))
  // A site that only one of the logs names would not bring the secrets back, so the command asks about it again.
  const copied = escrow.filter((id) => mesh.sites[site]?.escrow?.includes(id))
  const namesOf = (ids: readonly (string | undefined)[]): string[] =>
    [...new Set(ids)].flatMap((id = site) => (id === site ? [] : (mesh.sites[id]?.name ?? []))).sort()
  return {
    site: siteName,
    holders: namesOf(holders),
    sites: namesOf(given ?? copied),
  }
}
