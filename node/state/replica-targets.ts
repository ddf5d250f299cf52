/** Finds the peers that may hold the replicas that a protection rule names. The functions are pure. */
import { createHash } from 'node:crypto'
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import type { Replication } from '../../protocols/points.ts'
import { compare } from '../base/collections.ts'
import { type MeshState, peersOfSite, siteNamed } from './mesh.ts'
import { DEFAULT_RPO, isSynchronous } from '../vm/protection/protection.ts'
import { isWitness, type SiteState } from './site.ts'
import { fullName } from './peer-names.ts'
import { hasRole } from './access/site-rights.ts'
import type { Protection } from '../vm/spec/spec-protection.ts'
import type { IsNear } from '../vm/protection/rule-kinds.ts'

/**
 * The location of a VM. `host` is absent for a site's rule, and for a VM that is not placed yet. `hosts` are the site's
 * hosts, which tell its witnesses apart.
 */
type VmLocation = { readonly site: string; readonly host?: PeerId; readonly hosts?: SiteState['hosts'] }

/**
 * Returns the peers that may hold a replica for a rule's target. The VM's host is never among them.
 *
 * @param target A site, `site/peer`, or a peer's name. A peer of that name in the VM's site takes precedence.
 */
export function holdersFor(
  mesh: MeshState,
  target: string,
  { host, hosts, site }: VmLocation,
): Outcome<PeerId[]> {
  const peers = peersNamed(mesh, target, site)
  if (peers.length === 0)
    return failed({ code: 'NOT_FOUND', what: 'peer or site', name: target, cause: { code: 'no-holder' } })
  if (siteNamed(mesh, target) === undefined && peers.length > 1) {
    const choices = peers.slice(0, 8).map((peer) => fullName(mesh, peer) ?? peer)
    return failed({ code: 'AMBIGUOUS', what: 'peer', name: target, choices })
  }
  const there = mesh.sites[mesh.peers[peers[0] ?? '']?.site ?? '']
  if (there?.limits !== undefined && !hasRole(mesh, site, 'operator', there.id)) {
    const own = mesh.sites[site]?.name ?? site
    return failed({ code: 'SITE_LIMITED', what: 'a replica', site: own, role: 'operator', at: there.name })
  }
  const others = peers.filter((peer) => peer !== host && !isWitness(hosts?.[peer]))
  if (others.length > 0) return ok(others)
  const where = peers.every((peer) => peer === host) ? "the VM's own host" : 'a witness, which holds none'
  const why = `the replica at ${target} would be on ${where}`
  return failed({
    code: 'USAGE',
    why,
    cause: { code: 'no-holder' },
    next: 'godwit vm protect VM --replica PEER, with another peer or site',
  })
}

/** Returns the peers that a target names in a rule of the site `site`. */
export function peersNamed(mesh: MeshState, target: string, site: string): PeerId[] {
  const whole = siteNamed(mesh, target)
  if (whole !== undefined) return peersOfSite(mesh, whole.id)
  const all = Object.keys(mesh.peers).filter((id) =>
    [mesh.peers[id]?.name, fullName(mesh, id)].includes(target),
  )
  const near = all.filter((id) => mesh.peers[id]?.site === site)
  return near.length > 0 ? near : all
}

/** Returns the test of whether a target names peers of the site `site` itself. */
export const nearTo =
  (mesh: MeshState, site: string): IsNear =>
  (target) => {
    const peers = peersNamed(mesh, target, site)
    return peers.length > 0 && peers.every((peer) => mesh.peers[peer]?.site === site)
  }

/** Returns the id of the one site that a target names in a rule of the site `site`, or whose peer it names. */
export function siteOfTarget(mesh: MeshState, target: string, site: string): string | undefined {
  const whole = siteNamed(mesh, target.split('/')[0] ?? '')
  if (whole !== undefined) return whole.id
  const [peer = '', ...others] = peersNamed(mesh, target, site)
  return others.length === 0 ? mesh.peers[peer]?.site : undefined
}

/** Returns what a site's rule asks of replicas at other sites, or `undefined` if it names none. */
export function replicationOf(mesh: MeshState, site: string, rule: Protection): Replication | undefined {
  const { every, keep } = rule
  const replicas = (rule.replicas ?? []).filter((target) => siteOfTarget(mesh, target, site) !== site)
  const rpo = isSynchronous(rule) ? rule.remoteRpo : rule.rpo
  if (replicas.length === 0) return undefined
  return { replicas, ...(rpo && { rpo }), ...(every && { every }), ...(keep && { keep }) }
}

/**
 * Returns the part of a protection rule that concerns recovery points and their replicas. With `rpo: 0`, a replica in
 * the VM's own site names the standby, which needs no points. The standby gets the points that `every` asks for, and
 * causes no further points.
 */
export function pointRuleOf(
  mesh: MeshState,
  {
    host,
    site,
    standby,
  }: { readonly host: PeerId; readonly site: string; readonly standby: PeerId | undefined },
  rule: Protection,
): Protection {
  if (!isSynchronous(rule)) return rule
  const { remoteRpo = DEFAULT_RPO, replicas = [], rpo: _, ...rest } = rule
  const isNear = (target: string): boolean => {
    const holders = holdersFor(mesh, target, { site })
    return holders.ok && holders.value.every((peer) => mesh.peers[peer]?.site === site)
  }
  const remote = replicas.filter((target) => !isNear(target))
  if (rest.every === undefined) return { ...rest, replicas: remote, rpo: remoteRpo }
  // After a failover the protection rule names the VM's own host for the replica, so the present standby gets the
  // replica instead.
  const instead = standby === undefined ? [] : [`${mesh.sites[site]?.name}/${mesh.peers[standby]?.name}`]
  const near = replicas
    .filter(isNear)
    .flatMap((target) => (holdersFor(mesh, target, { site, host }).ok ? [target] : instead))
  // Three times the protection rule's interval `every` is the shortest rpo that causes no recovery points besides the
  // scheduled points.
  const rpo = remote.length > 0 ? remoteRpo : rest.every.replace(/\d+/, (count) => String(3 * Number(count)))
  return { ...rest, replicas: [...near, ...remote], rpo }
}

/**
 * Orders peers for a VM's replicas. The order is the same on every peer but differs between VMs, so that the replicas
 * of many VMs spread over a site.
 */
export function inOrderFor(vm: VmId, peers: readonly PeerId[]): PeerId[] {
  const rank = (peer: PeerId): string => createHash('sha256').update(`${vm} ${peer}`).digest('hex')
  return peers.toSorted((a, b) => compare(rank(a), rank(b)))
}

/**
 * Returns why a new protection rule is refused. Targets that the rule had before are not checked, because they may name
 * a peer that has left since.
 */
export function whyNoReplicas(
  mesh: MeshState,
  place: VmLocation,
  after: Protection | undefined,
  before?: Protection,
): Failure | undefined {
  const { remoteRpo, replicas = [], rpo } = after ?? {}
  if (remoteRpo !== undefined && rpo !== '0')
    return { code: 'USAGE', why: 'a remote rpo is for a rule with rpo 0', next: `--rpo ${remoteRpo}` }
  if (remoteRpo !== undefined && replicas.length === 0)
    return { code: 'USAGE', why: 'a remote rpo needs a replica in another site', next: '--replica SITE' }
  if (rpo !== undefined && rpo !== '0' && replicas.length === 0)
    return { code: 'USAGE', why: 'an rpo needs a replica', next: '--replica PEER, or --replica SITE' }
  return replicas
    .filter((target) => before?.replicas?.includes(target) !== true)
    .map((target) => holdersFor(mesh, target, place))
    .find((each) => !each.ok)?.failure
}
