/**
 * Builds the report of `peer remove --stolen`: the peers and operators that are removed with the stolen peer, and the
 * data that the thief may have read. It sends no request to the peer or its site.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { listed } from '../../base/text.ts'
import type { RemovalView } from '../../rpc/views.ts'
import { fleetsOf } from '../../state/mesh-fleets.ts'
import type { MeshState } from '../../state/mesh.ts'
import { networksOf } from '../../state/networks.ts'
import { siteGroupOf } from '../../state/genesis.ts'
import { hasRole, isLimited } from '../../state/site-rights.ts'
import type { SiteState } from '../../state/site.ts'
import { withAdmitted } from '../../state/sponsors.ts'
import { meansPeer, uniqueNameOf } from '../../toolkit/lookup.ts'
import { siteRule } from '../../vm/site-rule.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { showVms } from '../vms/list.ts'
import type { Context } from './context.ts'
import type { Protection } from '../../vm/spec-protection.ts'

export function showTheft(
  context: Context,
  peer: PeerId,
  sinceMs: number,
): NonNullable<RemovalView['stolen']> {
  const { state } = context.agreement.mesh
  const ended = [...withAdmitted(state, peer, sinceMs)].filter((id) => id !== context.config.identity.peer)
  const hosts = ended.filter((id) => state.peers[id] !== undefined)
  return {
    peers: hosts.filter((id) => id !== peer).map((id) => uniqueNameOf(context, id)),
    operators: ended.flatMap((id) => state.operators?.[id]?.name ?? []),
    exposed: [...new Set(hosts.flatMap((host) => exposedBy(context, host)))],
  }
}

function exposedBy(context: Context, host: PeerId): string[] {
  const { state } = context.agreement.mesh
  const own = state.peers[host]?.site ?? ''
  const name = state.sites[own]?.name ?? own
  const reached = Object.values(state.sites).filter(
    ({ id }) => id === own || hasRole(state, own, 'operator', id),
  )
  const vms = Map.groupBy(showVms(context), ({ site }) => site)
  const some = (what: string, names: readonly string[]): string[] =>
    names.length === 0 ? [] : [`${what} ${listed(names)}`]
  return [
    ...(isLimited(state, own)
      ? []
      : [`${name} is trusted, so the peer could ask every site for anything: godwit audit list`]),
    ...reached.flatMap((site) =>
      some(
        `the disks, user data and secrets of the VMs at ${site.name}:`,
        (vms.get(site.name) ?? []).map((vm) => vm.name),
      ),
    ),
    ...some('the disks that it may have kept of', formerVms(state, own)),
    ...some('the replicas of', replicatedTo(context, name)),
    ...(logOf(context, name)
      ? []
      : [`no copy of the log of ${name} is here, so its rules for backups are not listed`]),
    ...some('the keys and credentials of the backups in', placesOf(context, host)),
    ...some(
      'the images and files of the fleets',
      fleetsOf(state).map((fleet) => fleet.name),
    ),
    ...some('the way into the networks', entriesOf(state, host)),
  ]
}

const logOf = ({ agreement, config, copies }: Context, siteName: string): SiteState | undefined =>
  siteName === config.identity.siteName ? agreement.site.state : copies.get(siteGroupOf({ siteName }))?.state

/** Returns the VMs whose last move left the site. The mesh's log keeps only the last move of each VM. */
const formerVms = ({ moves, sites }: MeshState, site: string): string[] =>
  Object.values(moves).flatMap(({ from, name, to }) =>
    from === site ? `${sites[to]?.name ?? to}/${name}` : [],
  )

/** Returns the protection rule of every VM in the site logs that this peer stores. */
const rulesIn = (context: Context): { site: { id: string; name: string }; vm: string; rule: Protection }[] =>
  Object.values(context.agreement.mesh.state.sites).flatMap((site) => {
    const { protect, vms = {} } = logOf(context, site.name) ?? {}
    return Object.values(vms).map((vm) => ({
      site,
      vm: vm.name,
      rule: specOf(vm).protect ?? siteRule(protect) ?? {},
    }))
  })

/** Returns the VMs of other sites that send replicas to the site `holder`. */
const replicatedTo = (context: Context, holder: string): string[] =>
  rulesIn(context)
    .filter(
      ({ rule, site }) => site.name !== holder && rule.replicas?.some((to) => to.split('/')[0] === holder),
    )
    .map(({ site, vm }) => `${site.name}/${vm}`)

/** Returns the backup repositories to which the host writes. */
function placesOf(context: Context, host: PeerId): string[] {
  const { peers } = context.agreement.mesh.state
  const places = rulesIn(context).flatMap(({ rule: { backups = [] }, site }) =>
    backups
      .filter(({ via }) => (via ? meansPeer(context, via, host) : site.id === peers[host]?.site))
      .map(({ to }) => to),
  )
  return [...new Set(places)]
}

const entriesOf = (mesh: MeshState, host: PeerId): string[] =>
  networksOf(mesh).flatMap(({ entries, name }) => (entries?.[host] === undefined ? [] : name))
