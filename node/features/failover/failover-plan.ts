/**
 * Decides how the VM of a lost host comes back, and from which point or synchronous copy. It changes nothing.
 *
 *   its host   the log of its site             result
 *   answers    any                             refused: the VM can move
 *   is silent  arms the VM, and has a leader   refused: its standby takes it
 *   is lost    can be written                  takeover: the same id under a new epoch, on another host of the site. Needs `--force`
 *   is lost    lacks only that host's vote     the same, after a new generation of that log (failover-site.ts)
 *   is lost    has no peer that answers        takeover by a host of another site, in the mesh's log (lost-site/single-vm.ts)
 *   is lost    cannot be written otherwise     refused: nothing could end the old guest when its host returns
 *   is lost    lacks the VM, or was removed    fork: a new VM, at a holder of the point. Also with `--as`
 *
 * Every kind of failover is refused while a twin of the VM runs, such as an earlier fork.
 */
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { SITE_TAKE_OVERDUE_MS, TAKE_MS } from '../../../protocols/limits.ts'
import { failed, must, ok, type Outcome, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { comparePoints, type Point, wasOff } from '../../../protocols/points.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { boundTo, type Circumstances, placeMember } from '../../placement/groups.ts'
import { requestOf } from '../../placement/hosts.ts'
import type { Params } from '../../rpc/operations.ts'
import type { FailoverPlan } from '../../rpc/operations/failover.ts'
import { homeOf, peersOfSite } from '../../state/mesh.ts'
import { armedIn } from '../../state/site-leases.ts'
import { isBySite } from '../../state/ties.ts'
import { otherName } from '../../state/volumes.ts'
import { ask } from '../../toolkit/ask.ts'
import { SETTLE_MS } from '../../toolkit/forwarding.ts'
import {
  connectedOf,
  findTarget,
  findVm,
  fullNameOf,
  hostAsleep,
  isHostLost,
  uniqueNameOf,
} from '../../toolkit/lookup.ts'
import { silenceOfSite } from './lost-site/remains.ts'
import { checkNoTwinRuns, SEARCH_MS } from '../../toolkit/resolver.ts'
import { restoredSpec } from '../../vm/spec/changed-spec.ts'
import { specOf, writeSpec } from '../../vm/spec/stored-spec.ts'
import { showPeer, showPeers } from '../mesh/show.ts'
import { choose as chooseHost } from '../placement/choice.ts'
import { learnHosts } from '../placement/host-abilities.ts'
import { reachableHosts, withFreePorts } from '../placement/reachable-hosts.ts'
import { sleeperFor } from '../placement/sleep-placement.ts'
import { type Catalog, choose, findPoints, type Found, readPoint, viewing } from '../points/catalog.ts'
import { ambiguousDates, misdatedPoints } from '../points/choice-by-date.ts'
import { listedVms, lostMsOf } from '../vms/list.ts'
import { withoutUnableHosts } from './able-host.ts'
import { askHomePeers, CHECK_MS, FAILOVER_SITE, type Home, survivorOf } from './failover-site.ts'
import { fromAfar } from '../early-starts/early-points.ts'
import type { Context, Handlers } from './context.ts'
import { type Cause, cheapestFirst } from '../../../protocols/causes.ts'

type Order = Params<'vm.failover.plan'>
type Target = { readonly site: string; readonly host: PeerId | undefined }
/**
 * The state from which a VM is recovered. For a synchronous copy, `copyOf` is the recovery point from which the copy
 * was made.
 */
type Source = Found & { readonly copyOf?: Point }

/** A host that was heard within this time counts as answering. */
const SILENT_MS = 2_000
/** Membership declares a host of a small site lost within this time. */
const LOST_MS = 10_000
/**
 * The time after which a standby is not expected to take over a VM automatically any more, so an operator may force the
 * failover.
 */
const TAKE_OVERDUE_MS = 3 * TAKE_MS

export const FAILOVER_PLAN = {
  'vm.failover.plan': (context, { params }) => planFailover(context, params),

  ...FAILOVER_SITE,

  *'failover.place'(context, { params: { holders, only, point } }) {
    const abilities = yield* learnHosts(context, specOf(point).placement)
    const vm = context.agreement.site.state.vms[point.vm]
    if (vm === undefined) refuse({ code: 'NOT_FOUND', what: 'vm', name: point.name })
    if (specOf(vm).policy === 'pinned') {
      const next = `godwit vm set ${vm.name} --policy autonomous, or a fork with --as NAME`
      refuse({ code: 'USAGE', why: `${vm.name} is pinned to its host`, next, cause: { code: 'pinned' } })
    }
    // A synchronous copy outlasts changes of the hardware, so the VM keeps its present spec (pairing/taken-spec.ts).
    const isCopy = point.cause === 'pair' && only !== undefined
    const spec = isCopy ? vm.spec : writeSpec(restoredSpec(specOf(vm), specOf(point)))
    const request = requestOf({ id: vm.id, name: vm.name, spec, disks: point.disks })
    const all = withFreePorts(context, reachableHosts(context, abilities, vm.id), { id: vm.id, spec })
    const group = boundTo(vm, Object.values(context.agreement.site.state.vms), (tie) => !isBySite(tie))
    const given: Circumstances = {
      allows: (id) => id === (only ?? id),
      preferred: holders,
      followers: group.filter(({ host }) => isHostLost(context, host)),
      isFailover: true,
    }
    const hosts = yield* withoutUnableHosts(context, { ...vm, spec }, all, (some) => {
      const best = placeMember(request, some, given)
      return best.ok ? best.host : undefined
    })
    const placed = yield* chooseHost(context, request, hosts, given)
    if (placed.ok) return { host: placed.host }
    refuseIf(sleeperFor(context, request, hosts, given))
    const causes = cheapestFirst(placed.causes.filter(({ code }) => code !== 'temporary'))
    const next = request.devices
      ? `godwit vm set ${vm.name} --device '' lets it fail over without its devices`
      : wayToHost(context.config.identity.siteName, vm.name, causes, isCopy)
    refuse({ code: 'NO_HOST', vm: vm.name, reasons: placed.reasons.slice(0, 64), causes, next })
  },
} satisfies Handlers

/**
 * Advises what to do if no host of the site takes a VM.
 * @param isCopy Whether it would start from its standby. No fork can be made of that, so a fork would lose writes.
 */
function wayToHost(site: string, name: string, causes: readonly Cause[], isCopy: boolean): string {
  const [rival] = causes.flatMap((cause) => (cause.code === 'port-in-use' && cause.vm) || [])
  if (rival !== undefined) return `godwit vm stop ${site}/${rival} frees the port; then the same command`
  return isCopy
    ? 'godwit status says what the host of its standby lacks'
    : `godwit vm failover ${name} --as ${name} --to SITE makes a fork in another site`
}

export function* planFailover(context: Context, order: Order): Routine<FailoverPlan> {
  const target = order.to === undefined ? undefined : must(findTarget(context, order.to))
  const catalog = yield* findPoints(context, order.name, false)
  const id = catalog.vm
  const listed = findVm(context, id)
  const siteId = listed.ok ? listed.value.siteId : homeOf(context.agreement.mesh.state, id).site
  const homes = yield* askHomePeers(context, { site: siteId, vm: id, silent: catalog.missing })
  const plan = yield* decide(context, order, { id, siteId, catalog, homes, target })
  yield* checkNoTwinRuns(context, { id, name: fullNameOf(plan) })
  if (plan.mode === 'fork') yield* checkForkName(context, plan)
  return plan
}

/**
 * Refuses a fork whose name is taken at its destination, since sites often use the same VM names. If the fork's host
 * does not answer, it checks the name when it makes the fork.
 */
function* checkForkName(context: Context, { as, name, site, to, toId, why }: FailoverPlan): Routine {
  const found = yield* attempt(ask(context, toId, 'vm.find', { name: as }, { timeoutMs: SEARCH_MS }))
  if (!found.ok || found.value.vm?.name !== as) return
  const other = otherName(name, site, (each) => each === as)
  const next = `the same command with --as ${other}. It makes a fork on ${to}, because ${why}`
  refuse({ code: 'NAME_TAKEN', what: 'vm', name: as, next })
}

type Facts = {
  readonly id: VmId
  readonly siteId: string
  readonly catalog: Catalog
  readonly homes: readonly Home[]
  readonly target: Target | undefined
}

function* decide(context: Context, order: Order, facts: Facts): Routine<FailoverPlan> {
  const { catalog, homes, id, siteId, target } = facts
  const vm = homes[0]?.vm ?? asListed(context, id)
  const name = vm?.name ?? catalog.name
  const silentMs = silenceOf(context, homes, vm?.host)
  if (vm !== undefined) refuseIf(whyNotYet(context, order, facts, vm, silentMs))
  if (homes.length === 0) refuseIf(whyHolderTakes(context, id, name))
  const staysHome = order.as === undefined && (target?.site ?? siteId) === siteId
  // A site without a majority is recovered only with the answers of all its other peers.
  const needsAll = staysHome && homes[0]?.isWritable === false
  const needed = [target?.host ?? '', ...(needsAll ? peersOfSite(context.agreement.mesh.state, siteId) : [])]
  const asleep = needed.find((peer) => context.observation.liveness.isAsleep(peer))
  if (asleep !== undefined) refuse(hostAsleep(context, asleep, name))
  const survivor = staysHome ? survivorOf(context, siteId, homes, vm?.host) : undefined
  const home = survivor ? { ...survivor, isWritable: true } : homes[0]
  const site = context.agreement.mesh.state.sites[siteId]?.name ?? siteId
  const why = whyFork(context, home, siteId, order)
  const source = must(chooseSource(catalog, why === '' ? homes : [], order, vm?.armedAt))
  if (why === '' && home?.isWritable === false)
    refuse({ code: 'FAILOVER_NO_MAJORITY', vm: `${site}/${name}`, site })
  const host = vm ? uniqueNameOf(context, vm.host) : ''
  // If the whole site is silent, the loss is counted as `site recover` counts it.
  const unheardMs = homes.length === 0 ? silenceOfSite(context, siteId) : silentMs
  const nowMs = context.ports.clock.wallMs()
  // The time of a recovery point also proves that its host was still alive then.
  const untilMs = Math.min(nowMs, Math.max(nowMs - (unheardMs ?? 0), source.atMs))
  const closedSite = home?.isWritable === true ? undefined : siteId
  const toId =
    home !== undefined && why === ''
      ? yield* placeTakeover(context, home, source, target)
      : placeElsewhere(context, source, target, closedSite)
  const isRecovery = home === undefined && why === ''
  return {
    name,
    site,
    host,
    mode: why === '' ? 'takeover' : 'fork',
    why,
    as: order.as ?? name,
    to: uniqueNameOf(context, toId),
    toId,
    start: vm?.start ?? !(source.isStopped ?? wasOff(source)),
    point: viewing(context, catalog)(source),
    isCopy: source.copyOf !== undefined,
    ...(home?.isWritable === true && home.vm === undefined && { isDeleted: true }),
    ...(survivor && { recoversAt: survivor.peer }),
    dependsOn: vm?.dependsOn ?? [],
    silentSince: unheardMs === undefined ? null : new Date(untilMs).toISOString(),
    lostMs: lostMsOf(context, source.vm, source.atMs, untilMs),
    ...fromAfar(
      context,
      context.agreement.mesh.state.peers[toId]?.site,
      source.holders.map(({ peer }) => peer),
      source.bytes,
    ),
    missing: catalog.missing.filter((peer) => peer !== host),
    ...(isRecovery && (yield* placeRecovery(context, toId, siteId, source, target))),
  }
}

/**
 * Returns how long ago any peer of the host's site last heard from the host. Without such a report, it returns how long
 * this peer has been unable to reach the host.
 */
function silenceOf(context: Context, homes: readonly Home[], host: PeerId | undefined): number | undefined {
  const heard = homes.flatMap(({ vm }) => (vm?.host === host ? (vm?.silentMs ?? []) : []))
  if (heard.length > 0) return Math.min(...heard)
  const since = showPeers(context).find(({ id }) => id === host)?.outOfSightSince ?? undefined
  return since === undefined ? undefined : context.ports.clock.wallMs() - Date.parse(since)
}

function whyNotYet(
  context: Context,
  { as }: Order,
  { catalog, homes }: Facts,
  { armedAt, host, isHostLost: isLost, name }: NonNullable<Home['vm']>,
  silentMs = 0,
): Failure | undefined {
  const hostName = uniqueNameOf(context, host)
  // The host was asked for its recovery points a moment ago, so `catalog.missing` shows whether it answers.
  const isSilent = catalog.missing.includes(hostName) && silentMs >= SILENT_MS
  if (!isLost && !isSilent) return hostAnswers(context, name, host)
  const standby = homes.find(({ copy, isWritable, peer }) => peer === armedAt && isWritable && copy)
  if (standby !== undefined && as === undefined && silentMs < TAKE_OVERDUE_MS)
    return { code: 'FAILOVER_DUE', vm: name, standby: uniqueNameOf(context, standby.peer) }
  const retryAfterMs = Math.max(SILENT_MS, LOST_MS - silentMs)
  return isLost
    ? undefined
    : { code: 'HOST_SILENT', vm: name, host: hostName, afterMs: silentMs, retryAfterMs }
}

/** Refuses the failover of a VM whose whole site is silent, while the holder of its replica is about to take it over. */
function whyHolderTakes(context: Context, vm: VmId, name: string): Failure | undefined {
  const { mesh } = context.agreement
  const holder = armedIn(mesh.state, vm)?.holder
  if (holder === undefined || isHostLost(context, holder)) return undefined
  const isOverdue = (silenceOfSite(context, homeOf(mesh.state, vm).site) ?? 0) >= SITE_TAKE_OVERDUE_MS
  return isOverdue
    ? undefined
    : { code: 'FAILOVER_DUE', vm: name, standby: uniqueNameOf(context, holder), isRemote: true }
}

/**
 * Chooses the newest synchronous copy for a failover, unless a recovery point is newer or was requested. If the VM is
 * armed for automatic takeover, its standby's copy counts as newest, whatever the clocks say.
 */
function chooseSource(
  catalog: Catalog,
  homes: readonly Home[],
  order: Order,
  armedAt: PeerId | undefined,
): Outcome<Source> {
  const copies = homes.flatMap(({ copy, peer }): Source[] => {
    if (copy === undefined) return []
    const { atMs, id, point } = copy
    const { cause, epoch, lineage, name, number, vm } = point
    const bytes = point.disks.reduce((sum, disk) => sum + disk.bytes, 0)
    const summary = { id, vm, name, epoch, number, atMs, cause, lineage, bytes, role: 'copy' }
    return [{ ...summary, guest: 'running', holders: [{ peer, role: 'copy' }], copyOf: point }]
  })
  const point = choose(catalog, order)
  if (order.point !== undefined) {
    const named = copies.find(({ id }) => id === order.point)
    return named === undefined ? point : ok(named)
  }
  if (!point.ok && point.failure.code !== 'NO_POINT') return point
  const allowed = copies.filter(({ atMs }) => atMs <= (order.atMs ?? Infinity))
  const armed = allowed.find(({ holders }) => holders[0]?.peer === armedAt)
  if (armed !== undefined) return ok(armed)
  // Each synchronous copy is made from a new recovery point, so the order of those points is the order of the copies.
  const copy = allowed.toSorted((a, b) => comparePoints(a, b) || a.atMs - b.atMs).at(-1)
  if (copy === undefined) return point
  if (!point.ok || comparePoints(copy, point.value) > 0 || copy.copyOf?.id === point.value.id) return ok(copy)
  // The dates are checked, because only the clocks of two hosts tell whether the synchronous copy still received writes
  // after the recovery point was made.
  const isDoubted =
    misdatedPoints(catalog.points, catalog.nowMs).has(point.value) ||
    misdatedPoints([copy.copyOf ?? copy, copy], catalog.nowMs).has(copy)
  if (isDoubted) return failed(ambiguousDates([copy, point.value]))
  return copy.atMs > point.value.atMs ? ok(copy) : point
}

export const hostAnswers = (context: Context, name: string, host: PeerId): Failure => ({
  code: 'HOST_ALIVE',
  vm: name,
  host: uniqueNameOf(context, host),
})

/** Returns the VM as its site last reported it. */
function asListed(context: Context, vm: VmId): Home['vm'] {
  const view = listedVms(context)
    .find(({ id }) => id === vm)
    ?.view()
  if (view === undefined) return undefined
  const { hostId: host, name, wanted } = view
  return { name, host, isHostLost: isHostLost(context, host), start: wanted === 'running' }
}

/** Returns why the failover must create a new VM (a fork), or an empty string if the VM can keep its id (a takeover). */
function whyFork({ agreement }: Context, home: Home | undefined, siteId: string, { as }: Order): string {
  const site = agreement.mesh.state.sites[siteId]?.name
  if (site === undefined) return 'its site was removed'
  if (home?.isWritable && home.vm === undefined) return `site ${site} no longer has the VM`
  return as === undefined ? '' : '--as asks for one'
}

function* placeTakeover(
  context: Context,
  home: Home,
  found: Source,
  target: Target | undefined,
): Routine<PeerId> {
  if (target !== undefined && target.site !== context.agreement.mesh.state.peers[home.peer]?.site) {
    const next = `godwit vm failover ${found.name} --force, and then a move; or a fork, with --as NAME`
    refuse({ code: 'USAGE', why: 'while its site answers, only a host of that site takes a VM over', next })
  }
  const holders = found.holders.map(({ peer }) => peer)
  const { copyOf, name } = found
  const only = copyOf === undefined ? target?.host : holders[0]
  if (only !== undefined && only !== (target?.host ?? only)) {
    const why = `the newest state of ${name} is its synchronous copy, which runs only on ${uniqueNameOf(context, only)}`
    const next = `godwit vm failover ${name} --force, and then a move; or an older state, with --point`
    refuse({ code: 'USAGE', why, next })
  }
  const point = copyOf ?? (yield* readPoint(context, found))
  const params = { point, holders, ...(only && { only }) }
  const { host } = yield* ask(context, home.peer, 'failover.place', params, { timeoutMs: CHECK_MS })
  return host
}

/** Asks `peer` under which name, and on which host, its site would take a VM from the silent site `from`. */
function* placeRecovery(
  context: Context,
  peer: PeerId,
  from: string,
  { id: point, vm: name }: Found,
  target: Target | undefined,
): Routine<Partial<FailoverPlan>> {
  const params = { name, from, point, only: target?.host === peer ? peer : undefined }
  const { host, ...placed } = yield* ask(context, peer, 'recovery.place', params, { timeoutMs: SETTLE_MS })
  return { ...placed, to: uniqueNameOf(context, host), toId: host, leavesSite: from }
}

/**
 * Chooses the peer that makes a fork, or whose site takes the VM from a silent site: the requested host, else a peer
 * that has the recovery point, else this peer.
 * @param closed A site that cannot create a VM.
 */
function placeElsewhere(
  context: Context,
  { holders }: Found,
  target: Target | undefined,
  closed: string | undefined,
): PeerId {
  const { agreement, config } = context
  if (target?.host !== undefined && target.site !== closed) return target.host
  const peers = [
    ...holders.map(({ peer }) => peer),
    config.identity.peer,
    ...connectedOf(context, target?.site ?? ''),
  ]
  const allowed = peers.filter((peer) => {
    const site = agreement.mesh.state.peers[peer]?.site
    return site !== closed && site === (target?.site ?? site)
  })
  // If no peer can write, the first one is chosen, and its refusal tells the operator why.
  const found = allowed.find((peer) => showPeer(context, peer).writeFault === undefined) ?? allowed[0]
  if (found !== undefined) return found
  const site = target?.site ?? config.identity.site
  refuse({ code: 'NO_LEADER', group: `site/${agreement.mesh.state.sites[site]?.name ?? site}`, afterMs: 0 })
}
