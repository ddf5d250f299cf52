/**
 * Handles `site limit` and `site grant` (node/state/access/site-rights.ts). It also handles `raft confirm`, with which root
 * makes this peer follow a recovery that it has declined.
 */
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { poll, type Routine } from '../../base/routine.ts'
import type { Params } from '../../rpc/operations.ts'
import type { RightsChange } from '../../rpc/operations/site-rights.ts'
import type { Grant } from '../../state/mesh-commands/site-rights.ts'
import { type MeshState, peersOfSite } from '../../state/mesh.ts'
import { networksOf } from '../../state/networks.ts'
import { isLimited, type Limits, limitsOfNewSite } from '../../state/access/site-rights.ts'
import type { Site } from '../../toolkit/ask-site.ts'
import { changeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { findInMesh, uniqueNameOf } from '../../toolkit/lookup.ts'
import { lacksRole } from '../../toolkit/own-rights.ts'
import { votesOf } from './raft-handlers.ts'
import { showLimits } from './show.ts'
import { hasVoteHeir, NO_HEIR } from './vote-heirs.ts'
import type { Context, Handlers } from './context.ts'

/**
 * The timeout for trusted peers to take over a limited site's votes. As in a drain, new voters may need a snapshot over
 * a slow link.
 */
const HAND_OFF_MS = 60_000
const POLL_MS = 200

export const SITE_RIGHTS_HANDLERS = {
  *'site.limit'(context, { params: { dryRun, name } }) {
    const site = yield* findSubject(context, 'site limit', name)
    const loses = site === undefined ? [] : lossesOf(context, site)
    yield* changeMesh(context, { kind: 'site-limit', ...(site && { site: site.id }) }, dryRun)
    const voters = (): string[] => votersAt(context, site?.id ?? '')
    if (dryRun) {
      const hosts = peersOfSite(context.agreement.mesh.state, site?.id ?? '')
      if (voters().length > 0 && !hasVoteHeir(context, hosts))
        refuse({ code: 'VOTES_HELD', peer: voters().join(', '), groups: ['mesh'], why: NO_HEIR })
      return { ...changeOf(context, site), loses }
    }
    yield* tryToCatchUp(context, 'mesh')
    context.ports.events.record('site-rights', { site: site?.name ?? NEW_SITES, change: 'limited' })
    if (!(yield* poll(HAND_OFF_MS, () => voters().length === 0, POLL_MS))) {
      const why = `the site is limited, but no trusted peer took them over in ${HAND_OFF_MS / 1_000} s`
      refuse({ code: 'VOTES_HELD', peer: voters().join(', '), groups: ['mesh'], why })
    }
    return { ...changeOf(context, site), loses }
  },

  *'site.grant'(context, { params }) {
    const site = yield* findSubject(context, 'site grant', params.name)
    const { mesh } = context.agreement
    const { grant, change } = grantOf(mesh.state, params)
    const limitsNow = (): Limits | undefined =>
      site === undefined && grant.kind !== 'trust' ? limitsOfNewSite(mesh.state) : limitsOf(context, site)
    if (grant.kind !== 'trust' && limitsNow() === undefined) {
      const why = `${site ? `site ${site.name} is` : 'new sites are'} trusted, with all rights`
      refuse({ code: 'USAGE', why, next: `godwit site limit ${site?.name ?? '--new'}` })
    }
    yield* changeMesh(context, { kind: 'site-grant', ...(site && { site: site.id }), grant }, params.dryRun)
    if (params.dryRun) return changeOf(context, site, limitsNow())
    yield* tryToCatchUp(context, 'mesh')
    context.ports.events.record('site-rights', { site: site?.name ?? NEW_SITES, change })
    return changeOf(context, site, limitsNow())
  },

  'raft.confirm'({ authority, ports }, { params: { generation } }) {
    const waiting = authority.unconfirmed
    if (waiting?.generation !== generation)
      refuse({ code: 'NOT_FOUND', what: 'unconfirmed recovery', name: generation, check: 'godwit status' })
    authority.confirm(generation)
    ports.events.record('recovery-confirmed', waiting)
    return waiting
  },
} satisfies Handlers

const NEW_SITES = 'new sites'

/** Checks that rights may be changed, and returns the named site. `undefined` stands for all sites that join later. */
function* findSubject(context: Context, what: string, name: string | undefined): Routine<Site | undefined> {
  const { mesh } = context.agreement
  yield* tryToCatchUp(context, 'mesh')
  refuseIf(lacksRole(context, what, 'admin'))
  return name === undefined ? undefined : siteOf(mesh.state, name)
}

const siteOf = (mesh: MeshState, name: string): Site =>
  must(findInMesh('site', name, Object.values(mesh.sites)))

const limitsOf = ({ agreement: { mesh } }: Context, site: Site | undefined): Limits | undefined =>
  site === undefined ? mesh.state.newSites : mesh.state.sites[site.id]?.limits

function changeOf(context: Context, site: Site | undefined, limits = limitsOf(context, site)): RightsChange {
  const limited = showLimits(context.agreement.mesh.state, limits)
  return { site: site?.name ?? '', ...(limited && { limited }) }
}

function grantOf(mesh: MeshState, { grant, undo }: Params<'site.grant'>): { grant: Grant; change: string } {
  const verb = undo ? 'no longer' : 'now'
  if (grant.kind === 'trust') return { grant, change: 'trusted' }
  if (grant.kind === 'network') {
    const { id, name } = must(findInMesh('network', grant.network, networksOf(mesh)))
    return { grant: { kind: 'network', id, isMember: !undo }, change: `${verb} on network ${name}` }
  }
  // Revoking a role does not require the site to exist, because the site may have been removed.
  const site = undo ? (mesh.sites[grant.site]?.name ?? grant.site) : siteOf(mesh, grant.site).name
  const change = undo ? `without a role at ${site}` : `${grant.role} of ${site}`
  return { grant: { kind: 'role', site, ...(!undo && { role: grant.role }) }, change }
}

const votersAt = (context: Context, site: string): string[] =>
  peersOfSite(context.agreement.mesh.state, site)
    .filter((peer) => votesOf(context, peer).votes.includes('mesh'))
    .map((peer) => uniqueNameOf(context, peer))

/** Describes the votes, operator rights and tokens that end when a trusted site becomes limited. */
function lossesOf(context: Context, { id, name }: Site): string[] {
  const { state } = context.agreement.mesh
  if (isLimited(state, id)) return []
  if (Object.values(state.peers).every(({ site }) => site === id || isLimited(state, site)))
    refuse({ code: 'LAST_TRUSTED', site: name })
  const isOfSite = ({ issuer }: { readonly issuer: string }): boolean => state.peers[issuer]?.site === id
  const open = Object.values(state.tokens).filter((each) => isOfSite(each) && each.state === 'open')
  const viewers = Object.values(state.viewerTokens ?? {}).filter((each) => isOfSite(each) && !each.isRevoked)
  return [
    ...votersAt(context, id).map((peer) => `the vote of ${peer} in the mesh`),
    ...Object.values(state.operators ?? {})
      .filter((each) => isOfSite(each) && each.rights?.site !== name)
      .map((each) => `the rights of operator ${each.name} at other sites`),
    ...open.map((each) => `token ${each.id}`),
    ...viewers.map((each) => `token ${each.name}`),
  ]
}
