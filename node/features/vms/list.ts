/**
 * Builds the views of the mesh's VMs from this peer's knowledge. The VMs of this site are in its log, and their states
 * come from their hosts by gossip. The VMs of other sites come from those sites' digests. all-vms.ts fetches the VMs
 * that gossip leaves out.
 */
import { printEpoch } from '../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { STALE_MS } from '../../../protocols/limits.ts'
import { compare } from '../../base/collections.ts'
import { vmsIn } from '../../observation/reports.ts'
import { isHostSilent, marksOf, type VmMarks } from '../../vm/vm-marks.ts'
import { openWish } from '../../reconcile/wishes.ts'
import { takenEpoch } from '../../state/mesh.ts'
import type { SiteVm } from '../../state/site.ts'
import { agreedSpec } from '../../state/vm-spec.ts'
import { type ArrivingVm, arrivingVms, onceEach } from '../../toolkit/arriving-vms.ts'
import { copyByLog, copyWithoutRule } from './copy-view.ts'
import { withArmingByLog } from './site-failover-view.ts'
import { isHostLost, nameOfPeer, uniqueNameOf } from '../../toolkit/lookup.ts'
import type { ReportedVm, VmView } from '../../rpc/views.ts'
import { createdAt } from '../../observation/vm-facts.ts'
import { inProject, projectOf } from '../../state/access/projects.ts'
import { runOf } from '../../vm/runtimes.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { peersNamed } from '../../state/replica-targets.ts'
import { type Holder, lossesOf, lostMsFrom, safeAtOf } from '../../vm/protection/loss.ts'
import type { Context } from './context.ts'
import { hostState } from '../../observation/host-status.ts'
import type { Cause } from '../../../protocols/causes.ts'

type Reported = Pick<ReportedVm, 'state' | 'why' | keyof VmMarks | 'cpuSeconds' | 'memoryBytes'>
type Host = {
  readonly name: string
  readonly state: VmView['hostState']
  readonly here: boolean
  reported(vm: VmId): (Reported & { readonly ageMs: number }) | undefined
}

/** Returns the view of a VM of this site. For a VM on another host, it shows the state that that host published last. */
export const showVm = (context: Context, vm: SiteVm): VmView => vmViewer(context)(vm)

/**
 * An entry in the list of VMs. Building its view takes many times as long as building the entry, so that is done only
 * if the VM is shown.
 */
type Entry = { readonly id: VmId; readonly site: string; readonly name: string; view(): VmView }
/** One page of the list. `after` is the `site/name` of the VM after which the page begins. */
type Part = { readonly after?: string | undefined; readonly limit?: number | undefined }

export const showVms = (context: Context, { after, limit = Infinity }: Part = {}): VmView[] =>
  listedVms(context, after)
    .take(limit)
    .map((each) => each.view())
    .toArray()

/** Returns the VMs ordered by site and name. The iterator is lazy, and reads a site only when the caller reaches it. */
export function listedVms(context: Context, after = ''): IteratorObject<Entry> {
  const { agreement, config } = context
  const { siteName } = config.identity
  const { vms } = agreement.site.state
  const view = vmViewer(context)
  const sites = Map.groupBy(Object.values(agreement.mesh.state.sites), ({ name }) => name)
  const others = onceEach(context, (site) => reportedBy(context, site))
  const isListed = (vm: VmId): boolean => vms[vm] !== undefined || others.has(vm)
  const arriving = arrivingVms(context, isListed).map((each): Entry => {
    const shown = showArriving(context, each)
    return { ...shown, view: () => shown }
  })
  const own = (): Entry[] =>
    Object.values(vms).map((vm) => ({ id: vm.id, site: siteName, name: vm.name, view: () => view(vm) }))
  const entriesOf = (site: string): Entry[] => [
    ...(site === siteName ? own() : []),
    ...(sites.get(site) ?? []).flatMap(({ id }) => others.at(id)).filter(({ id }) => vms[id] === undefined),
    ...arriving.filter((each) => each.site === site),
  ]
  const [afterSite = '', afterName = ''] = after.split('/')
  return [...new Set([siteName, ...sites.keys(), ...arriving.map(({ site }) => site)])]
    .filter((site) => site >= afterSite)
    .sort(compare)
    .values()
    .flatMap((site) =>
      entriesOf(site)
        .filter(({ name }) => site > afterSite || name > afterName)
        .sort((a, b) => compare(a.name, b.name)),
    )
}

/**
 * Returns the view of a VM that is changing sites and that no site reports, from the record of its move in the mesh's
 * log.
 */
export function showArriving(context: Context, { isHere, move, site }: ArrivingVm): VmView {
  const { cpus, memoryMiB, labels } = agreedSpec(move)
  const { mesh } = context.agreement
  const { ageMs, stale } = mesh.freshness()
  const hostId = isHere ? move.host : move.source
  return {
    ...UNREPORTED,
    id: move.vm,
    name: move.name,
    ...inProject(projectOf(move)),
    ...runOf(specOf(move)),
    site: mesh.state.sites[site]?.name ?? site,
    host: nameOfPeer(context, hostId),
    hostId,
    epoch: printEpoch(takenEpoch(move)),
    wanted: move.wanted,
    state: isHere ? 'unknown' : 'moving',
    cpus,
    memoryMiB,
    labels,
    job: isHere ? '' : move.m,
    createdAt: createdAt(move.vm),
    hostState: hostState(context, hostId),
    ageMs: stale ? Math.round(ageMs) : 0,
    stale,
  }
}

/** Returns the view of a VM from the local copy of another site's log. */
export function showLastSeen(context: Context, site: string, vm: SiteVm, ageMs: number): VmView {
  const { host, id, name, wanted } = vm
  const { cpus, memoryMiB, labels } = agreedSpec(vm)
  return {
    ...UNREPORTED,
    id,
    name,
    site,
    host: nameOfPeer(context, host),
    hostId: host,
    epoch: printEpoch(vm.epoch),
    wanted,
    state: 'unknown',
    cpus,
    memoryMiB,
    labels,
    createdAt: createdAt(id),
    hostState: hostState(context, host),
    // The age is capped at this peer's uptime, because a log copy that has not heard from its site since the start does
    // not know its age.
    ageMs: Math.round(Math.min(ageMs, context.ports.clock.nowMs() - context.startedMs)),
    stale: true,
  }
}

/**
 * Returns a function that builds the view of a VM of this site. Data that VMs share is looked up only once, because a
 * list may have thousands of VMs.
 */
export function vmViewer(context: Context): (vm: SiteVm) => VmView {
  const { agreement, config, vms } = context
  const agreed = agreement.site.freshness()
  const hosts = new Map<PeerId, Host>()
  const hostOf = (id: PeerId): Host => {
    const host = hosts.get(id) ?? lookUp(context, id)
    hosts.set(id, host)
    return host
  }
  return (vm) => {
    const { cpus, memoryMiB, labels } = agreedSpec(vm)
    const host = hostOf(vm.host)
    const told = host.reported(vm.id)
    const view = host.here ? vms.view(vm.id) : undefined
    const state = host.here ? (view?.state ?? 'stopped') : (told?.state ?? 'unknown')
    const ageMs = Math.round(Math.max(host.here ? 0 : (told?.ageMs ?? 0), agreed.stale ? agreed.ageMs : 0))
    const why = host.here ? (view?.why ?? '') : (told?.why ?? '')
    const { copy: reported, ...marks } = marksOf(host.here ? view : told)
    const copy =
      (isHostSilent(host.state) ? copyByLog(context, vm) : reported) ?? copyWithoutRule(context, vm)
    return withLoss(context, {
      id: vm.id,
      name: vm.name,
      ...inProject(projectOf(vm)),
      ...runOf(specOf(vm)),
      site: config.identity.siteName,
      host: host.name,
      hostId: vm.host,
      epoch: printEpoch(vm.epoch),
      wanted: wantedNow(context, vm),
      state: isDownForMove(vm, state, marks.cause) ? 'moving' : state,
      why: why || whyLost(vm, host) || whyMoving(context, vm) || whyWished(context, vm),
      ...marks,
      ...(vm.deleting && { deleting: true }),
      ...(copy && { copy }),
      cpus,
      memoryMiB,
      labels,
      job: vm.move?.m ?? '',
      cpuSeconds: told?.cpuSeconds ?? null,
      memoryBytes: state === 'stopped' ? null : (told?.memoryBytes ?? null),
      createdAt: createdAt(vm.id),
      hostState: host.state,
      ageMs,
      stale: agreed.stale || (!host.here && (told === undefined || ageMs > STALE_MS)),
    })
  }
}

/**
 * Returns a VM's desired state. On the VM's host, a start or stop that was accepted without a majority (a wish) takes
 * precedence over the site's log.
 */
export const wantedNow = ({ vms }: Context, vm: SiteVm): SiteVm['wanted'] =>
  (openWish(vms.grantOf(vm.id), vm) ?? vm).wanted

const whyWished = ({ vms }: Context, vm: SiteVm): string =>
  openWish(vms.grantOf(vm.id), vm) === undefined ? '' : 'its site has not recorded this yet'

/**
 * Returns whether a VM is down because of its move. That is not the case if the guest has failed, sleeps, or was paused
 * or stopped by an operator during the move.
 */
function isDownForMove(
  { move, wanted, wantedMs = 0 }: SiteVm,
  state: VmView['state'],
  cause?: Cause,
): boolean {
  if (move === undefined || state === 'running' || state === 'failed' || cause?.code === 'paused')
    return false
  return !(state === 'stopped' && wanted === 'stopped' && wantedMs > (move.markedMs ?? Infinity))
}

/** Describes a VM's move. The cutover window appears only on the VM's host, because only that host knows it. */
function whyMoving(context: Context, { move }: SiteVm): string {
  if (move === undefined) return ''
  const window = context.jobs.get(move.m)?.window
  return `it moves to ${uniqueNameOf(context, move.host)}${window === undefined ? '' : ` at ${window}`}`
}

function whyLost(
  { deleting }: Pick<VmView, 'deleting'>,
  { name, state }: Pick<Host, 'name' | 'state'>,
): string {
  const isLost = isHostSilent(state)
  if (deleting) return isLost ? `it is deleted when ${name} is back` : 'it is being deleted'
  if (!isLost) return ''
  return state === 'removed' ? `${name} was removed from the mesh` : `${name} is ${state}`
}

function lookUp(context: Context, id: PeerId): Host {
  const { observation } = context
  const seen = observation.sample(id)
  const byId = seen && vmsIn(seen.sample)
  const more = observation.moreVms(id)
  return {
    name: nameOfPeer(context, id),
    state: hostState(context, id),
    here: id === context.config.identity.peer,
    reported(vm) {
      const sampled = byId?.get(vm)
      if (sampled !== undefined && seen !== undefined) return { ...sampled, ageMs: seen.ageMs }
      const asked = more?.vms.get(vm)
      return asked && more && { ...asked, ageMs: more.ageMs }
    },
  }
}

/**
 * Returns the VMs that another site reports, in its digest or in answer to `vm.page`. If both list a VM, the digest
 * wins.
 */
function reportedBy(context: Context, id: string): Map<VmId, Entry> {
  const { agreement, config, observation } = context
  const { moves, sites } = agreement.mesh.state
  const entries = new Map<VmId, Entry>()
  const site = sites[id]?.name
  const seen = id === config.identity.site ? undefined : observation.digest(id)
  if (site === undefined || seen === undefined) return entries
  const view = (vm: ReportedVm, ageMs: number, isLate: boolean): VmView =>
    withArmingByLog(
      context,
      id,
      withLoss(context, {
        ...vm,
        why: vm.why || whyLost(vm, { name: vm.host, state: hostState(context, vm.hostId) }),
        // Another site's digest has no job ids, so the id comes from the mesh's log, which has every move between
        // sites.
        job: vm.job || (moves[vm.id]?.state === 'intended' ? (moves[vm.id]?.m ?? '') : ''),
        site,
        createdAt: createdAt(vm.id),
        hostState: hostState(context, vm.hostId),
        ageMs,
        stale: isLate || isHostSilent(hostState(context, vm.hostId)),
      }),
    )
  const { ageMs = 0, vms: asked } = observation.moreVms(id) ?? {}
  for (const vm of asked?.values() ?? [])
    entries.set(vm.id, { id: vm.id, site, name: vm.name, view: () => view(vm, ageMs, ageMs > STALE_MS) })
  for (const { host, hostName, ...vm } of seen.digest.vms)
    entries.set(vm.id, {
      id: vm.id,
      site,
      name: vm.name,
      view: () => view({ ...UNREPORTED, ...vm, hostId: host, host: hostName }, seen.ageMs, seen.stale),
    })
  return entries
}

/** Adds what a VM would lose, as this peer sees the holders of its copies. */
function withLoss(context: Context, vm: VmView): VmView {
  const { state } = context.agreement.mesh
  const holderOf = (peer: string): Holder | undefined => {
    const id = peer in state.peers ? peer : peersNamed(state, peer, state.peers[vm.hostId]?.site ?? '')[0]
    const site = state.sites[state.peers[id ?? '']?.site ?? '']?.name
    return id === undefined || site === undefined
      ? undefined
      : { site, answers: !isHostSilent(hostState(context, id)) }
  }
  const { safeAt: _, ...rest } = vm
  const safeAt = safeAtOf(vm, holderOf)
  return { ...rest, ...(safeAt && { safeAt }), loss: lossesOf(vm, holderOf) }
}

/** The defaults for the fields of a VM that a digest does not contain. */
const UNREPORTED = { why: '', labels: {}, job: '', cpuSeconds: null, memoryBytes: null }

/** Returns the writes that a VM loses if it comes back from its point of `pointMs`. Its host was last heard at `heardMs`. */
export const lostMsOf = (context: Context, vm: VmId, pointMs: number, heardMs: number): number =>
  lostMsFrom(
    listedVms(context)
      .find(({ id }) => id === vm)
      ?.view().loss,
    pointMs,
    heardMs,
  )

/** Returns whether the VM's host is lost, or has lost the disks of which a standby has a copy. */
export const isLostAtHost = (context: Context, vm: SiteVm): boolean =>
  isHostLost(context, vm.host) ||
  (vm.pair?.standby !== undefined && showVm(context, vm).lacksDisks !== undefined)
