/**
 * Finds the host that `peer remove --stolen` means, and builds its report: the peers and operators that are removed with the
 * stolen peer, and the data that the thief may have read. It sends no request to the peer or its site.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { fingerprintOf } from '../../../protocols/signatures.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import { listed } from '../../base/text.ts'
import type { RemovalView } from '../../rpc/views.ts'
import { fleetsOf } from '../../state/fleets/mesh-fleets.ts'
import type { MeshState } from '../../state/mesh.ts'
import type { SiteState } from '../../state/site.ts'
import { networksOf } from '../../state/networks.ts'
import { hasRole, isLimited } from '../../state/access/site-rights.ts'
import { isKeyOf, withAdmitted } from '../../state/access/sponsors.ts'
import {
  CHOICES_MAX,
  findHosts,
  type FoundHost,
  fullNameOf,
  isHostLost,
  uniqueNameOf,
} from '../../toolkit/lookup.ts'
import { backupRulesOf, siteRule } from '../../vm/protection/site-rule.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { showVms } from '../vms/list.ts'
import type { Context } from './context.ts'
import type { Protection } from '../../vm/spec/spec-protection.ts'
import { ruleInForce } from '../../vm/protection/rule-kinds.ts'
import { nearTo } from '../../state/replica-targets.ts'
import { storedLogOf } from '../../toolkit/stored-logs.ts'

/**
 * How long the name of a spare that answers is taken to mean the host that it has replaced. Later the spare itself is
 * as likely to be meant.
 */
const NAMESAKE_MS = 30 * 86_400_000

/**
 * Returns the stolen host, and the peer that has its name by now. The command must neither remove a spare by mistake,
 * nor leave a stolen spare in the mesh, so it asks for an id unless one host is clearly meant.
 */
export function findStolen(context: Context, typed: string): { host: FoundHost; namesake?: PeerId } {
  const hosts = must(findHosts(context, typed))
  const [newest, ...earlier] = hosts
  if (earlier.length === 0) return { host: newest }
  const sinceMs = context.observation.time().nowMs - NAMESAKE_MS
  const [host, other] = earlier.filter(
    ({ removal }) => removal && !removal.isStolen && removal.atMs > sinceMs,
  )
  if (host && !other && !isHostLost(context, newest.id)) return { host, namesake: newest.id }
  const commands = hosts.slice(0, CHOICES_MAX).map(({ id, removal }) => {
    if (removal === undefined) return `${id} for the present one`
    const declared = removal.isStolen ? ', which was declared stolen' : ''
    return `${id} for the one removed at ${new Date(removal.atMs).toISOString()}${declared}`
  })
  refuse({
    code: 'USAGE',
    why: `${hosts.length} hosts have had the name ${fullNameOf(newest)}`,
    next: `the same command with ${commands.join(', or with ')}`,
  })
}

export function* showTheft(
  context: Context,
  peer: PeerId,
  sinceMs: number,
): Routine<NonNullable<RemovalView['stolen']>> {
  const { backups } = context.ports
  const opened = backups && (yield* attempt(waitFor<string[]>((done) => backups.places(done))))
  const { level, state } = context.agreement.mesh
  const ended = [...withAdmitted(state, peer, sinceMs, level)].filter(
    (id) => id !== context.config.identity.peer,
  )
  const { key } = state.recoveryKey ?? {}
  const hosts = ended.filter((id) => recordOf(state, id) !== undefined)
  return {
    peers: hosts.filter((id) => id !== peer && id in state.peers).map((id) => uniqueNameOf(context, id)),
    operators: ended.flatMap((id) => state.operators?.[id]?.name ?? []),
    ...(key && isKeyOf(state, new Set(ended), sinceMs) && { recoveryKey: fingerprintOf(key) }),
    exposed: [...new Set(hosts.flatMap((host) => exposedBy(context, host, opened?.ok ? opened.value : [])))],
  }
}

const recordOf = ({ peers, removed }: MeshState, host: PeerId) => peers[host] ?? removed?.[host]

/** @param opened The repositories that this peer has opened. */
function exposedBy(context: Context, host: PeerId, opened: readonly string[]): string[] {
  const { state } = context.agreement.mesh
  const own = recordOf(state, host)?.site ?? ''
  const name = state.sites[own]?.name ?? own
  const reached = Object.values(state.sites).filter(
    ({ id }) => id === own || hasRole(state, own, 'operator', id),
  )
  const vms = Map.groupBy(showVms(context), ({ site }) => site)
  // The site's log is read too, because no host reports the VMs of a site whose hosts were all removed.
  const namesAt = (site: string): string[] => [
    ...new Set(
      [...(vms.get(site) ?? []), ...Object.values(storedLogOf(context, site)?.vms ?? {})].map(
        (vm) => vm.name,
      ),
    ),
  ]
  const some = (what: string, names: readonly string[]): string[] =>
    names.length === 0 ? [] : [`${what} ${listed(names)}`]
  return [
    ...(isLimited(state, own)
      ? []
      : [`${name} is trusted, so the peer could ask every site for anything: godwit audit list`]),
    ...reached.flatMap((site) =>
      some(`the disks, user data and secrets of the VMs at ${site.name}:`, namesAt(site.name)),
    ),
    ...some('the disks that it may have kept of', formerVms(state, own)),
    ...some('the replicas of', replicatedTo(context, name)),
    ...some(
      "the secrets and the laptops' keys that are shared by the sites",
      Object.values(state.sites).flatMap((site) => (site.escrow?.includes(own) ? site.name : [])),
    ),
    ...(storedLogOf(context, name)
      ? []
      : [`no copy of the log of ${name} is here, so its rules for backups are not listed`]),
    ...keysOfBackups(storedLogOf(context, name)?.owner, placesOf(context, host, opened)),
    ...some(
      'the images and files of the fleets',
      fleetsOf(state).map((fleet) => fleet.name),
    ),
    ...some('the way into the networks', entriesOf(state, host)),
  ]
}

/** Returns the VMs whose last move left the site. The mesh's log keeps only the last move of each VM. */
const formerVms = ({ moves, sites }: MeshState, site: string): string[] =>
  Object.values(moves).flatMap(({ from, name, to }) =>
    from === site ? `${sites[to]?.name ?? to}/${name}` : [],
  )

/** Returns the protection rule of every VM in the site logs that this peer stores. */
const rulesIn = (context: Context): { site: { id: string; name: string }; vm: string; rule: Protection }[] =>
  Object.values(context.agreement.mesh.state.sites).flatMap((site) => {
    const { protect, vms = {} } = storedLogOf(context, site.name) ?? {}
    return Object.values(vms).map((vm) => ({
      site,
      vm: vm.name,
      rule: ruleInForce(specOf(vm).protect, siteRule(protect), nearTo(context.agreement.mesh.state, site.id)),
    }))
  })

/** Returns the VMs of other sites that send replicas to the site `holder`. */
const replicatedTo = (context: Context, holder: string): string[] =>
  rulesIn(context)
    .filter(
      ({ rule, site }) => site.name !== holder && rule.replicas?.some((to) => to.split('/')[0] === holder),
    )
    .map(({ site, vm }) => `${site.name}/${vm}`)

/** Returns the repositories that the host has written to, or whose keys the other hosts of its trusted site may have given it. */
function placesOf(context: Context, host: PeerId, opened: readonly string[]): string[] {
  const { state } = context.agreement.mesh
  const { site: own = '' } = recordOf(state, host) ?? {}
  const isShared = !isLimited(state, own)
  const hasKey = (via: string): boolean => {
    const hosts = findHosts(context, via)
    return hosts.ok && hosts.value.some(({ id, siteId }) => id === host || (isShared && siteId === own))
  }
  const rules = Object.values(state.sites).flatMap(({ name }) =>
    backupRulesOf(storedLogOf(context, name) ?? { vms: {} }),
  )
  const ofSite = isShared && own === context.config.identity.site ? opened : []
  return [...new Set([...rules.flatMap(({ to, via }) => (hasKey(via) ? to : [])), ...ofSite])]
}

function keysOfBackups(owner: SiteState['owner'], places: readonly string[]): string[] {
  const outlook = owner
    ? "later backups get a new key, which the owner's key opens"
    : "later backups get a new key only at a site with an owner's key: godwit owner-key create"
  return [
    ...(places.length > 0
      ? [`the keys and credentials of the backups in ${places.join(', ')}; ${outlook}`]
      : []),
    ...(owner?.file ? [`the owner's key, if ${owner.file} was on that host: godwit owner-key create`] : []),
  ]
}

const entriesOf = (mesh: MeshState, host: PeerId): string[] =>
  networksOf(mesh).flatMap(({ entries, name }) => (entries?.[host] === undefined ? [] : name))
