/**
 * Finds the VM, peer or other item that an operator named by a name, `site/name`, an id, or the first or last
 * characters of an id (4 or more).
 *
 * A name without a site is searched in this site first, then in the mesh. These functions read only this peer's copies
 * of the state, which may lag. Only resolver.ts can tell that a VM is gone.
 */
import { isDeepStrictEqual } from 'node:util'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { failed, must, ok, type Outcome, refuse } from '../../protocols/outcome.ts'
import type { FoundVm, Named } from '../rpc/call.ts'
import type { Meant } from '../rpc/exact-names.ts'
import { uniqueName } from '../state/peer-names.ts'
import { deletedUnder } from '../state/site.ts'
import { movesHome, onceEach } from './arriving-vms.ts'
import type { Context } from './context.ts'
import { homeOf, type MeshState, peersOfSite, siteNamed } from '../state/mesh.ts'
import type { Failure } from '../../protocols/errors.ts'
import { hostStatus } from '../observation/host-status.ts'

export type FoundPeer = Named & { readonly id: PeerId; readonly siteId: string }

/** The fewest characters by which a part of an id is looked up. */
export const PREFIX_MIN = 4
/** The most choices that the message about an ambiguous name lists. */
export const CHOICES_MAX = 8

export function splitName(typed: string): { site: string | undefined; name: string } {
  const slash = typed.indexOf('/')
  return { site: slash < 0 ? undefined : typed.slice(0, slash), name: typed.slice(slash + 1) }
}

export const fullNameOf = ({ name, site }: Omit<Named, 'id'>): string => `${site}/${name}`

/** Returns the name of the site that has a VM or had it last, or undefined if that site is not in this mesh. */
export const homeNameOf = ({ agreement: { mesh } }: Context, vm: VmId): string | undefined =>
  mesh.state.sites[homeOf(mesh.state, vm).site]?.name

export function find<T extends Named>(
  what: string,
  typed: string,
  all: readonly T[],
  ownSite: string,
): Outcome<T> {
  const { name, site } = splitName(typed)
  const near = all.filter((each) => site === undefined || each.site === site)
  const tries = [
    near.filter((each) => each.name === name && each.site === (site ?? ownSite)),
    near.filter((each) => each.name === name),
    near.filter((each) => each.id === name),
    name.length >= PREFIX_MIN ? near.filter(({ id }) => id.startsWith(name) || id.endsWith(name)) : [],
  ]
  // The replicas of a deleted VM have the same name as those of its successor, so such choices are listed by id.
  const isRepeated = (one: T): boolean =>
    near.some((each) => each.id !== one.id && each.name === one.name && each.site === one.site)
  return theOne(what, typed, tries, (each) => (isRepeated(each) ? each.id : fullNameOf(each)))
}

/** Like `find`, for items that belong to no site. An item without a name is shown by its id. */
export function findInMesh<T extends Omit<Named, 'site'>>(
  what: string,
  typed: string,
  all: readonly T[],
): Outcome<T> {
  const rows = all.map((item) => ({ id: item.id, name: item.name || item.id, site: '', item }))
  const found = find(what, typed, rows, '')
  return found.ok ? ok(found.value.item) : found
}

/**
 * Returns the single item of the first list in `tries` that is not empty. Fails with AMBIGUOUS if that list has several
 * items. Items with the same `keyOf` count as one.
 */
export function theOne<T>(
  what: string,
  typed: string,
  tries: readonly (readonly T[])[],
  nameOf: (each: T) => string,
  keyOf: (each: T) => unknown = (each) => each,
): Outcome<T> {
  const found = tries.find((each) => each.length > 0) ?? []
  const [first] = found
  if (first === undefined) return failed({ code: 'NOT_FOUND', what, name: typed })
  if (found.every((each) => keyOf(each) === keyOf(first))) return ok(first)
  return failed({ code: 'AMBIGUOUS', what, name: typed, choices: found.slice(0, CHOICES_MAX).map(nameOf) })
}

/** Returns the VMs of this site, and the VMs of other sites that this peer has heard of. */
export function reportedVms(context: Context): FoundVm[] {
  const { agreement, config, observation } = context
  const own = Object.values(agreement.site.state.vms).map(({ id, name, host }) => ({
    id,
    name,
    host,
    site: config.identity.siteName,
    siteId: config.identity.site,
  }))
  // Deleted VMs count as known, because the site that a VM came from may still report it after it was deleted here.
  const known = new Set([
    ...own.map(({ id }) => id),
    ...(agreement.site.state.tombstones ?? []).map(({ vm }) => vm),
  ])
  const { sites } = agreement.mesh.state
  const others = onceEach(context, (siteId): Map<string, FoundVm> => {
    const site = sites[siteId]?.name
    if (site === undefined || siteId === config.identity.site) return new Map()
    const digested = observation.digest(siteId)?.digest.vms ?? []
    const asked = [...(observation.moreVms(siteId)?.vms.values() ?? [])]
    const vms = [...asked.map(({ id, name, hostId }) => ({ id, name, host: hostId })), ...digested]
    return new Map(vms.map(({ id, name, host }) => [id, { id, name, host, site, siteId }]))
  })
  return [...own, ...Object.keys(sites).flatMap((site) => others.at(site).filter(({ id }) => !known.has(id)))]
}

export function allPeers({ agreement }: Context): FoundPeer[] {
  const { peers, sites } = agreement.mesh.state
  return Object.values(peers).map(({ id, name, site }) => ({
    id,
    name,
    site: sites[site]?.name ?? site,
    siteId: site,
  }))
}

/** Returns the VMs that the mesh's log has given to another site. That site's digest may name them only minutes later. */
export function takenVms({ agreement: { mesh }, config }: Context): FoundVm[] {
  return movesHome(mesh.state)
    .filter(({ to }) => to !== config.identity.site)
    .map(({ host, name, to, vm }) => ({
      id: vm,
      name,
      host,
      site: mesh.state.sites[to]?.name ?? to,
      siteId: to,
    }))
}

/** Finds a VM that the mesh's log has given to this site, but that the site's own log does not have yet. */
export function findArrivingVm({ agreement, config }: Context, typed: string): VmId | undefined {
  const { site, siteName } = config.identity
  const { state } = agreement.site
  const arriving = movesHome(agreement.mesh.state)
    .filter(
      ({ to, vm }) => to === site && state.vms[vm] === undefined && deletedUnder(state, vm) === undefined,
    )
    .map(({ name, vm }) => ({ id: vm, name, site: siteName }))
  const found = find('vm', typed, arriving, siteName)
  return found.ok ? found.value.id : undefined
}

export function findVm(context: Context, typed: string): Outcome<FoundVm> {
  const { siteName } = context.config.identity
  const known = reportedVms(context)
  const found = find('vm', typed, known, siteName)
  if (found.ok || found.failure.code !== 'NOT_FOUND') return found
  // A VM that its new site reports may have been renamed there, so the name in its move no longer counts.
  const unreported = takenVms(context).filter(
    (vm) => !known.some(({ id, siteId }) => id === vm.id && siteId === vm.siteId),
  )
  return find('vm', typed, unreported, siteName)
}

/** Returns the present name and site of a VM. For a VM that is gone, they come from a record that it has left behind. */
export function namesOfVm(context: Context, recorded: Meant): Meant {
  const present = findVm(context, recorded.id)
  return present.ok ? present.value : { ...recorded, site: homeNameOf(context, recorded.id) ?? recorded.site }
}

/** Returns the id of a named host, and refuses a peer that is not a host of this site. */
export function findHostOfSite(context: Context, typed: string): PeerId {
  const { id } = must(findPeer(context, typed))
  if (Object.hasOwn(context.agreement.site.state.hosts, id)) return id
  const why = `${typed} is not a host of site ${context.config.identity.siteName}`
  return refuse({ code: 'USAGE', why, next: 'godwit peer list' })
}

export const findPeer = (context: Context, typed: string): Outcome<FoundPeer> =>
  find('peer', typed, allPeers(context), context.config.identity.siteName)

/** A present or removed peer. `removal` is the mesh's record of a removed peer. */
export type FoundHost = FoundPeer & { readonly removal?: NonNullable<MeshState['removed']>[string] }

/**
 * Like `findPeer`, but also finds removed peers. A name stands for all hosts of one site that have had it, because a
 * spare takes the name of the host that it replaces. The present peer comes first, then the one removed last.
 */
export function findHosts(context: Context, typed: string): Outcome<[FoundHost, ...FoundHost[]]> {
  const { removed = {}, sites } = context.agreement.mesh.state
  const former = Object.values(removed)
    .toSorted((a, b) => b.atMs - a.atMs)
    .map((removal): FoundHost => {
      const { id, name, site } = removal
      return { id, name, site: sites[site]?.name ?? site, siteId: site, removal }
    })
  const all = [...allPeers(context), ...former]
  const byName = Map.groupBy(all, fullNameOf)
  const isName = all.some(({ name }) => name === splitName(typed).name)
  const choices = isName ? [...byName.values()].flatMap((hosts) => hosts.slice(0, 1)) : all
  const found = find('peer', typed, choices, context.config.identity.siteName)
  if (!found.ok) return found
  return ok([found.value, ...(isName ? (byName.get(fullNameOf(found.value))?.slice(1) ?? []) : [])])
}

/**
 * Like `findPeer`, but also fails if the peer is asleep. `what` names the operation that needs the peer.
 * @throws GodwitError
 */
export function findAwakePeer(context: Context, typed: string, what: string): FoundPeer {
  const peer = must(findPeer(context, typed))
  if (context.observation.liveness.isAsleep(peer.id)) refuse(hostAsleep(context, peer.id, what))
  return peer
}

export const hostAsleep = (context: Context, host: PeerId, vm: string): Failure => ({
  code: 'HOST_ASLEEP',
  peer: uniqueNameOf(context, host),
  vm,
})

/** Resolves the value of `--to`, which is a site, a peer, or `auto` for this site. */
export function findTarget(
  context: Context,
  to: string,
): Outcome<{ site: string; host: PeerId | undefined }> {
  const site = to === 'auto' ? context.config.identity.site : siteNamed(context.agreement.mesh.state, to)?.id
  if (site !== undefined) return ok({ site, host: undefined })
  const peer = findPeer(context, to)
  if (peer.ok) return ok({ site: peer.value.siteId, host: peer.value.id })
  return peer.failure.code === 'NOT_FOUND' ? failed({ ...peer.failure, what: 'peer or site' }) : peer
}

/** Returns the ids of a site's peers to which this peer is connected, or would connect on demand. */
export function connectedOf({ agreement, observation }: Context, site: string): PeerId[] {
  return peersOfSite(agreement.mesh.state, site).filter((peer) => observation.liveness.reaches(peer))
}

/**
 * Returns the name of a peer, or the end of its id if the name is unknown. After `peer replace` the mesh's log is empty
 * here, but this peer knows itself and the hosts of its site. Removed peers are looked up too, because they may still
 * have VMs.
 */
export function nameOfPeer({ agreement, config }: Context, peer: PeerId): string {
  const { peer: self, peerName } = config.identity
  const { peers, removed } = agreement.mesh.state
  const known = peers[peer] ?? agreement.site.state.hosts[peer] ?? removed?.[peer]
  return known?.name ?? (peer === self ? peerName : peer.slice(-8))
}

/** Returns a name that identifies the peer in the whole mesh, for messages and the commands that they suggest. */
export const uniqueNameOf = (context: Context, peer: PeerId): string =>
  uniqueName(context.agreement.mesh.state, peer) ?? nameOfPeer(context, peer)

type Peers = Readonly<Record<string, PeerId | readonly PeerId[]>>
type Names<P extends Peers> = { [K in keyof P]: P[K] extends string ? string : string[] }

/**
 * Turns peer ids into the name fields of a view. Adds `withSite` (views.ts) if a name repeats in the mesh. An empty id
 * stays empty.
 */
export function namingPeers<P extends Peers>(context: Context, ids: P): Names<P> & { withSite?: Names<P> } {
  const namesBy = (name: typeof nameOfPeer): Names<P> => {
    const one = (id: PeerId): string => (id === '' ? '' : name(context, id))
    const fields = Object.entries(ids).map(([key, each]) => [
      key,
      typeof each === 'string' ? one(each) : each.map(one),
    ])
    return Object.fromEntries(fields) as Names<P>
  }
  const names = namesBy(nameOfPeer)
  const withSite = namesBy(uniqueNameOf)
  return isDeepStrictEqual(names, withSite) ? names : { ...names, withSite }
}

/** Whether a request can be sent to the peer. This peer can always ask itself. */
export const canAsk = ({ config, observation }: Context, peer: PeerId): boolean =>
  peer === config.identity.peer || observation.liveness.reaches(peer)

export type PeerName = { readonly site: string; readonly name: string }

/** Whether a host of this site does not answer, as far as this peer sees. */
export const isHostLost = (context: Context, id: PeerId): boolean => hostStatus(context, id) !== 'serving'

export function meansPeer(context: Context, typed: string, asked: string): boolean {
  const one = findPeer(context, typed)
  const other = findPeer(context, asked)
  return one.ok && other.ok && one.value.id === other.value.id
}
