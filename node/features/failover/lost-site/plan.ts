/**
 * Decides which VMs of a lost site come back in this peer's site: from which recovery point, under which name, on which
 * host, and in which order. It changes nothing. A drill (a test of the recovery) has the same plan, so it fails for
 * whatever would keep a VM from coming back.
 */
import { describeFailure, type Failure } from '../../../../protocols/errors.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { failed, must, ok, type Outcome, refuse, refuseIf } from '../../../../protocols/outcome.ts'
import type { Point } from '../../../../protocols/points.ts'
import { compare } from '../../../base/collections.ts'
import { attempt, parallel, type Routine } from '../../../base/routine.ts'
import type { Host, Logs } from '../../../placement/filters.ts'
import { boundTo, type Circumstances, placeMember, tiedAt } from '../../../placement/groups.ts'
import { hostsOf, requestOf } from '../../../placement/hosts.ts'
import { whyPortTaken } from '../../../placement/taken-ports.ts'
import type { Params } from '../../../rpc/operations.ts'
import type { RecoveryPlan, VmRecovery } from '../../../rpc/operations/lost-site.ts'
import type { PointView } from '../../../rpc/operations/points.ts'
import { withBar } from '../../../state/bars.ts'
import { homeOf } from '../../../state/mesh.ts'
import type { SiteState } from '../../../state/site.ts'
import { uniqueNameOf } from '../../../toolkit/lookup.ts'
import { checkNoTwinRuns } from '../../../toolkit/resolver.ts'
import { whyBarred } from '../../../vm/barred.ts'
import { freeNames } from '../../../vm/free-names.ts'
import { inStartOrder } from '../../../vm/start-order.ts'
import { specOf, writeSpec } from '../../../vm/spec/stored-spec.ts'
import { assetsOfVm, lackedAt } from '../../../toolkit/assets.ts'
import { showSites } from '../../mesh/show.ts'
import { withBridges } from '../../../vm/spec/bridge-map.ts'
import { learnAbilities } from '../../placement/host-abilities.ts'
import { reachableHosts } from '../../placement/reachable-hosts.ts'
import { findSleeper } from '../../placement/sleep-placement.ts'
import { choose, findPoints, type Found, ownPoint, readPoint, viewing } from '../../points/catalog.ts'
import type { Holding } from '../../points/host/holdings.ts'
import { findSite } from '../../../toolkit/ask-site.ts'
import { whyUnsupported } from '../../points/point-jobs.ts'
import { withoutUnableHosts } from '../able-host.ts'
import { planMesh } from './mesh-log.ts'
import { type RecoveredVm, recoveredVms } from './recovered.ts'
import { findRemains, type KnownVm, type Remains } from './remains.ts'
import { whySealed } from './secrets.ts'
import { fromAfar } from '../../early-starts/early-points.ts'
import { lostMsOf } from '../../vms/list.ts'
import type { Context } from '../context.ts'
import { cheapestFirst } from '../../../../protocols/causes.ts'

export type Order = Pick<Params<'site.recover.plan'>, 'bridges' | 'drill'> & {
  readonly site: { readonly id: string; readonly name: string }
  /** The only host that may get the recovered VMs, if the operator has named a host. */
  readonly host: PeerId | undefined
  /** The only VM to recover, with the id of its recovery point. */
  readonly single?: { readonly vm: VmId; readonly point: string }
}
/** A VM that can be recovered, with its recovery point and its new spec. */
export type Step = {
  readonly vm: VmRecovery
  /** The point as its holder stores it, which may be as deltas. `resolvePoint` turns `found` into its disks. */
  readonly point: Point
  readonly found: Found
  readonly spec: string
  /** Why no host can take the VM. */
  readonly refusal?: Failure
}
export type Plan = {
  readonly view: RecoveryPlan
  readonly steps: readonly Step[]
  readonly first?: Failure
  /** Why the first VM without a step cannot come back. */
  readonly refusal?: Failure | undefined
}

type Replica = {
  readonly point: Point
  readonly found: Found
  readonly view: PointView
  readonly sealed: string | undefined
}
type Candidate = KnownVm & Replica & { readonly spec: string }

/** The number of VMs whose replicas are searched in parallel. Each search asks all peers. */
const SEARCHES_AT_ONCE = 4
/** The time until the peers count a silent site as lost, even if this peer has just restarted. */
const DOUBT_MS = 30_000
const NO_PLAN = { why: '', as: '', to: '', toId: '', point: null, lostMs: null }

export function* planRecovery(context: Context, order: Order): Routine<Plan> {
  const remains = yield* findRemains(context, order.site.id)
  if (!order.drill) refuseIf(whyNotLost(context, order.site, remains))
  const heardMs =
    remains.answers === '' && remains.silentMs !== undefined
      ? context.ports.clock.wallMs() - remains.silentMs
      : undefined
  const vms = order.single
    ? [yield* namedVm(context, remains, order.single.vm)]
    : remains.vms.filter(({ isGone }) => !isGone).toSorted((a, b) => compare(a.name, b.name))
  const replicas = yield* parallel(vms, (vm) => attempt(findReplica(context, order, vm)), SEARCHES_AT_ONCE)
  const found = vms.map((vm, at) => ({ vm, replica: replicas[at] as Outcome<Replica> }))
  const hosts = reachableHosts(context, yield* learnAbilities(context))
  return yield* planOf(context, order, { remains, heardMs, found, hosts })
}

/** Describes a VM that an operator has named. It may come back from any kind of point, and even if its site has deleted it. */
function* namedVm(context: Context, { vms }: Remains, id: VmId): Routine<KnownVm> {
  const known = vms.find((vm) => vm.id === id)
  const { name } = known ?? (yield* findPoints(context, id, false))
  return { id, name, start: known?.start ?? true, hasReplica: true, isGone: false }
}

export function whyNotLost(
  context: Context,
  { id, name: site }: Order['site'],
  { answers }: Pick<Remains, 'answers'>,
): Failure | undefined {
  if (answers !== '') return { code: 'SITE_ALIVE', site, peer: answers }
  const view = showSites(context).find((each) => each.id === id)
  const isLost = view?.peers === 0 || view?.outOfSightSince !== null
  return isLost ? undefined : { code: 'SITE_JUST_SILENT', site, retryAfterMs: DOUBT_MS }
}

function* findReplica(context: Context, { drill, single, site }: Order, vm: KnownVm): Routine<Replica> {
  if (!vm.hasReplica) refuse({ code: 'NO_POINT', vm: vm.name, which: 'in a replica at another site' })
  const catalog = yield* findPoints(context, vm.id, false)
  // Recovery points on the lost site's own hosts are ignored. Those hosts answer during a drill, but would be gone in a
  // real loss.
  const isElsewhere = ({ peer }: { peer: PeerId }): boolean =>
    context.agreement.mesh.state.peers[peer]?.site !== site.id
  const points = catalog.points
    .map((point) => ({ ...point, holders: point.holders.filter(isElsewhere) }))
    .filter(({ holders }) => holders.length > 0)
  const newest = must(choose({ ...catalog, points }, { point: single?.point }))
  if (vm.isAmbiguous) {
    const why = `several VMs were named ${vm.name}, and a wrong clock hides which was the last; to start a copy of this one: godwit vm restore ${vm.id} --point ${newest.id} --as ${vm.name}`
    refuse({ code: 'USAGE', why })
  }
  const point = yield* readPoint(context, newest)
  refuseIf(whyUnsupported(point))
  const view = viewing(context, catalog)(newest)
  if (!drill) yield* checkNoTwinRuns(context, vm)
  const holders = newest.holders.map(({ peer }) => peer)
  const sealed = vm.start ? yield* whySealed(context, point, holders) : undefined
  return { point, found: newest, view, sealed }
}

type Findings = {
  readonly remains: Remains
  readonly heardMs: number | undefined
  readonly found: readonly { readonly vm: KnownVm; readonly replica: Outcome<Replica> }[]
  readonly hosts: readonly Host[]
}

/**
 * Plans an automatic takeover by this peer of running VMs of another site, from replicas that it holds itself. It asks no
 * other site.
 * @param isTrial Whether the VMs still run at their site, as in a drill.
 */
export function* planFromOwnReplicas(
  context: Context,
  site: string,
  replicas: readonly Holding[],
  isTrial: boolean,
): Routine<Step[]> {
  const { peer: host } = context.config.identity
  const view = viewing(context, { points: [] })
  const ready = yield* parallel(replicas, function* (holding): Routine<Candidate> {
    const { settings } = context.points
    const point = settings.applyTo(holding.point)
    const known = {
      id: point.vm,
      name: point.name,
      // A host of an earlier release sends no settings, but its lease shows that the VM has `failover: site`.
      spec: settings.of(point.vm) ? point.spec : writeSpec({ ...specOf(point), failover: 'site' }),
      start: settings.isStopped(point.vm) !== true,
      hasReplica: true,
      isGone: false,
    }
    const sealed = yield* whySealed(context, point, [host])
    const found = ownPoint(context, holding)
    return { ...known, point, found, view: view(found), sealed }
  })
  const order = { site: findSite(context, site), host, drill: isTrial, bridges: undefined }
  return yield* placeAll(context, order, ready, reachableHosts(context), undefined)
}

const recoveredFrom = (context: Context, { site }: Order): RecoveredVm[] =>
  recoveredVms(context).filter(({ from }) => from === site.name)

/**
 * Gives each VM a name and a host at this site, in the order of their starts.
 * @param lastMs The time at which the lost site was last known to be alive.
 */
function* placeAll(
  context: Context,
  order: Order,
  ready: readonly Candidate[],
  hosts: readonly Host[],
  lastMs: number | undefined,
): Routine<Step[]> {
  const { agreement, config, ports } = context
  const names = new Map([
    ...recoveredFrom(context, order).map(({ name, was }) => [was, name] as const),
    ...namesOf(agreement.site.state, order.site.name, ready),
  ])
  const site = { ...agreement.site.state, vms: { ...agreement.site.state.vms } }
  const mesh = { ...agreement.mesh.state, homes: { ...agreement.mesh.state.homes } }
  const allowed = hosts.filter((host) => host.id === (order.host ?? host.id))
  function* stepOf({ found, id, name, point, sealed, view, ...stored }: Candidate): Routine<Step> {
    const holders = found.holders.map(({ peer }) => peer)
    const as = names.get(name) ?? name
    const { devices, ...old } = order.drill ? specOf(stored) : withBar(mesh, id, specOf(stored))
    const start = stored.start && (order.drill || old.barred === undefined)
    const spec = writeSpec({
      ...old,
      name: as,
      dependsOn: old.dependsOn.map((each) => names.get(each) ?? each),
    })
    const lostMs = lostMsOf(context, id, point.atMs, lastMs ?? ports.clock.wallMs())
    const vm = {
      ...NO_PLAN,
      id,
      name,
      as,
      start,
      point: view,
      lostMs,
      ...fromAfar(context, config.identity.site, holders, view.bytes),
    }
    // Secrets that cannot be opened fail only a drill. A real recovery goes ahead, because `vm seal` needs the VM at a
    // site that answers.
    if (sealed !== undefined && order.drill)
      return { vm: { ...vm, state: 'impossible', why: sealed }, point, found, spec }
    const record = { id, name: as, spec, disks: point.disks, wanted: start ? 'running' : 'stopped' } as const
    const followers = boundTo(record, ready).filter((each) => site.vms[each.id] === undefined)
    const placeOn = (some: readonly Host[]): Outcome<PeerId> =>
      hostFor(context, { site, mesh }, some, record, { preferred: holders, followers })
    const best = (some: readonly Host[]): PeerId | undefined => {
      const chosen = placeOn(some)
      return chosen.ok ? chosen.value : undefined
    }
    const placed = placeOn(yield* withoutUnableHosts(context, record, allowed, best, order.drill))
    if (!placed.ok) {
      const causes = placed.failure.code === 'NO_HOST' ? placed.failure.causes : []
      return {
        vm: { ...vm, state: 'impossible', why: describeFailure(placed.failure), causes },
        refusal: placed.failure,
        point,
        found,
        spec,
      }
    }
    const host = placed.value
    mesh.homes[id] = { site: config.identity.site, epoch: point.epoch }
    site.vms[id] = { ...record, host, epoch: point.epoch, kill: false, deleting: false }
    const why = [
      devices && `it comes without its devices: ${devices.join(', ')}`,
      !order.drill && whyBarred(old)?.why,
      sealed && `it starts only after \`godwit vm seal ${as}\`: ${sealed}`,
    ]
      .filter(Boolean)
      .join('; ')
    return {
      vm: { ...vm, state: 'ready', why, to: uniqueNameOf(context, host), toId: host },
      point,
      found,
      spec,
    }
  }
  const planned: Step[] = []
  for (const candidate of inStartOrder(ready)) planned.push(yield* stepOf(candidate))
  return planned
}

function* planOf(
  context: Context,
  order: Order,
  { found, heardMs, hosts, remains }: Findings,
): Routine<Plan> {
  const { config } = context
  const earlier = recoveredFrom(context, order)
  const ready = found.flatMap(({ vm, replica }): Candidate[] =>
    replica.ok ? [{ ...vm, ...replica.value, spec: withBridges(replica.value.point, order.bridges) }] : [],
  )
  // The time of a recovery point also proves that the site was still alive then.
  const lastMs = heardMs && Math.max(heardMs, ...ready.map(({ point }) => point.atMs))
  const planned = yield* placeAll(context, order, ready, hosts, lastMs)
  const lostMesh = order.drill ? undefined : planMesh(context, order.site, remains.meshLogs)
  const first = lostMesh?.failure
  const vms: VmRecovery[] = [
    ...earlier.map(({ host, id, lostMs, name: as, start, was }): VmRecovery => {
      const to = uniqueNameOf(context, host)
      return { ...NO_PLAN, id, name: was, state: 'recovered', as, to, toId: host, start, lostMs }
    }),
    ...planned.map(({ vm }) => vm),
    ...found.flatMap(({ vm: { id, name, start }, replica }): VmRecovery[] => {
      if (replica.ok) return []
      return [{ ...NO_PLAN, id, name, start, state: 'impossible', why: describeFailure(replica.failure) }]
    }),
  ]
  const steps = planned.filter(({ vm }) => vm.state === 'ready')
  const view = {
    site: order.site.name,
    to: config.identity.siteName,
    heardAt: lastMs === undefined ? null : new Date(lastMs).toISOString(),
    isListed: remains.isListed,
    first: first === undefined ? '' : describeFailure(first),
    ...(lostMesh?.recovery && { mesh: lostMesh.recovery }),
    vms,
    missing: [...remains.missing],
    left: [
      ...lackedAt(context.agreement.mesh.state, order.site.id, config.identity.site),
      ...steps.flatMap(({ point, vm }) => assetsOfVm(vm.id, point)),
    ],
  }
  const [refusal] = [
    ...planned.flatMap((step) => step.refusal ?? []),
    ...found.flatMap(({ replica }) => (replica.ok ? [] : replica.failure)),
  ]
  return { view, steps, refusal, ...(first && { first }) }
}

/**
 * Maps each VM's old name to its name at this site. A name that is taken gets the old site's name as a suffix, or else
 * the end of the VM's id.
 */
function namesOf(
  { reservations, vms }: SiteState,
  site: string,
  ready: readonly Candidate[],
): [string, string][] {
  // A VM that was moving here when its site was lost may take the name that its move has reserved.
  const reserved = Object.values(reservations).filter(({ vm }) => !ready.some(({ id }) => id === vm))
  const here = new Set([...Object.values(vms), ...reserved].map(({ name }) => name))
  const free = freeNames(here, site, ready)
  return ready.map(({ name }, at) => [name, free[at] ?? name])
}

/**
 * Chooses the host for a recovered VM, preferring a host that has its recovery point. `site` includes the VMs that the
 * plan has already placed.
 */
function hostFor(
  context: Context,
  { mesh, site }: Logs,
  hosts: readonly Host[],
  vm: Pick<SiteState['vms'][string], 'disks' | 'id' | 'name' | 'spec'>,
  given: Circumstances,
): Outcome<PeerId> {
  const loads = new Map(hostsOf({ mesh, site }, vm.id).map((host) => [host.id, host]))
  const loaded = hosts.map(({ available, cause, published, why, ...host }): Host => {
    const taken = available ? whyPortTaken(vm, host.id, Object.values(site.vms)) : { cause, why }
    return {
      ...(loads.get(host.id) ?? host),
      ...(published && { published }),
      available: taken === undefined,
      ...(taken ?? { why: '' }),
    }
  })
  const request = { ...requestOf(vm), following: tiedAt(mesh, homeOf(mesh, vm.id).site) }
  const placed = placeMember(request, loaded, { ...given, isFailover: true })
  const asleep = placed.ok ? undefined : findSleeper(context, request, loaded, { ...given, isFailover: true })
  if (asleep !== undefined) return ok(asleep)
  if (placed.ok) return ok(placed.host)
  const causes = cheapestFirst(placed.causes)
  return failed({ code: 'NO_HOST', vm: vm.name, reasons: placed.reasons.slice(0, 8), causes })
}
