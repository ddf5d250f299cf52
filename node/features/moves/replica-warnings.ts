/** Warns of a move that takes a VM to the host or the site of its own replica, if replication does not turn round. */
import type { PeerId } from '../../../protocols/ids.ts'
import type { SiteVm } from '../../state/site.ts'
import { betweenSites, writtenRule } from '../../state/turned-rule.ts'
import type { Context } from './context.ts'
import { departureFrom } from './host/former-home.ts'

export function replicaWarnings({ agreement, config }: Context, vm: SiteVm, to: PeerId): string[] {
  const { state: mesh } = agreement.mesh
  const place = { mesh, site: config.identity.site, state: agreement.site.state }
  const rule = writtenRule(place, vm)
  const toSite = mesh.peers[to]?.site ?? ''
  if (toSite === place.site) return []
  const { heldAt } = betweenSites(mesh, toSite, departureFrom(place, vm, vm, toSite, false), rule)
  if (heldAt === undefined) return []
  return [
    `${mesh.sites[toSite]?.name} holds the replica of ${vm.name}, and the limited site ${heldAt} gets none in its place until: godwit site return ${heldAt}`,
  ]
}
