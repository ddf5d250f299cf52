/** What the removal of hosts has left behind, for `godwit status`: groups that can elect no leader, and sites without a host. */
import type { PeerId } from '../../../protocols/ids.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import type { LostGroup } from '../../problems/row.ts'
import { siteGroupOf } from '../../state/genesis.ts'
import { isRemoved, peersOfSite } from '../../state/mesh.ts'
import type { Context } from '../context.ts'
import { nameOfPeer } from '../lookup.ts'

export function leftByRemovals(context: Context): { lostGroups: LostGroup[]; abandonedSites: string[] } {
  const { state } = context.agreement.mesh
  const lostGroups: LostGroup[] = []
  const abandonedSites: string[] = []
  for (const [id, removed] of Map.groupBy(Object.values(state.removed ?? {}), ({ site }) => site)) {
    const site = state.sites[id]
    if (site === undefined) continue
    if (peersOfSite(state, id).length > 0) lostGroups.push(...lostGroupOf(context, site))
    else if (removed.some(({ orphans }) => orphans > 0)) abandonedSites.push(site.name)
  }
  return { lostGroups, abandonedSites }
}

function lostGroupOf(
  context: Context,
  { id, name }: { readonly id: string; readonly name: string },
): LostGroup[] {
  const {
    agreement,
    config: { identity },
    copies,
    observation,
  } = context
  const isGone = (peer: PeerId): boolean => isRemoved(agreement.mesh.state, peer)
  const seen = observation.digest(id)
  const { author, hosts = [], missing } = seen?.digest ?? {}
  const isOwn = id === identity.site
  const isLed = isOwn
    ? !agreement.site.freshness().stale
    : author && !isGone(author) && !missing && !seen?.stale
  if (isLed) return []
  const log = isOwn ? agreement.site : copies.get(siteGroupOf({ siteName: name }))
  const voters = log?.status().configuration.voters.map(peerOf) ?? []
  const needed = missing ?? hosts.map((host) => host.id)
  const isLost =
    voters.length > 0
      ? 2 * voters.filter(isGone).length >= voters.length
      : needed.length > 0 && needed.every(isGone)
  if (!isLost) return []
  // The log of a host of the site is newer than a copy elsewhere.
  if (author !== undefined && !isGone(author))
    return [{ name, keeper: { site: name, name: nameOfPeer(context, author) } }]
  return [
    { name, keeper: voters.length > 0 ? { site: identity.siteName, name: identity.peerName } : undefined },
  ]
}
