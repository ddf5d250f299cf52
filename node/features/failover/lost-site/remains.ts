/**
 * Collects what the peers of other sites have of a site that may be lost: the time of their last contact, replicas of
 * its VMs, copies of its log, and their own logs of the mesh.
 */
import { misdated } from '../../../../protocols/dates.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { SITE_VMS_MAX, WATCH_MS } from '../../../../protocols/limits.ts'
import { wasOff } from '../../../../protocols/points.ts'
import { newestFirst } from '../../../../protocols/raft/newest-log.ts'
import { attempt, firstOf, parallel, type Routine } from '../../../base/routine.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { homeOf, peersOfSite } from '../../../state/mesh.ts'
import { ask } from '../../../toolkit/ask.ts'
import { connectedOf, uniqueNameOf } from '../../../toolkit/lookup.ts'
import { showVms } from '../../vms/list.ts'
import { meshLogOf, type MeshLogs } from './mesh-log.ts'
import type { Context, Handlers } from '../context.ts'

type Report = Answer<'recovery.remains'>
export type KnownVm = {
  readonly id: VmId
  readonly name: string
  readonly start: boolean
  readonly hasReplica: boolean
  /** Whether the site had deleted the VM, although replicas of it remain. */
  readonly isGone: boolean
  /** Whether a wrong clock leaves open if this VM or another VM of the same name is the one that still existed. */
  readonly isAmbiguous?: boolean
}
export type Remains = {
  /** The name of a peer of the site that has just answered a probe, or an empty string if no peer has. */
  readonly answers: string
  /**
   * The time since any peer last heard from the site. It is undefined if no peer has heard from the site since that
   * peer started.
   */
  readonly silentMs: number | undefined
  readonly isListed: boolean
  /** The VMs that still belong to the lost site. */
  readonly vms: readonly KnownVm[]
  readonly missing: readonly string[]
  readonly meshLogs: MeshLogs
}

/** The timeout for probing a peer of the lost site, which allows several round trips over a satellite link. */
const PROBE_MS = 3_000

export const REMAINS = {
  *'recovery.remains'(context, { params: { site } }) {
    const answers = yield* probeSite(context, site)
    return { answers: answers ?? '', ...heldOf(context, site), mesh: meshLogOf(context, site) }
  },
} satisfies Handlers

/** Returns the name of a peer of the site that answers this peer now. */
export const probeSite = (context: Context, site: string): Routine<string | undefined> =>
  firstOf(connectedOf(context, site), function* (peer: PeerId) {
    const probe = yield* attempt(ask(context, peer, 'host.abilities', {}, { timeoutMs: PROBE_MS }))
    return probe.ok ? uniqueNameOf(context, peer) : undefined
  })

/** About how long membership takes to notice that a site is gone. */
const NOTICED_MS = 2 * WATCH_MS

/** Returns how long ago this peer last heard from a site, or undefined if it has heard nothing since its start. */
export function silenceOfSite(context: Context, site: string): number | undefined {
  const { agreement, observation, ports, startedMs } = context
  const { state } = agreement.mesh
  // Membership is consulted as well as the age of the site's last published digest, because a quiet site may publish
  // nothing for hours.
  const missed = peersOfSite(state, site).flatMap((peer) => {
    const sinceMs = observation.liveness.silent.get(peer)
    if (observation.liveness.reachability(peer).reachable) return 0
    return sinceMs === undefined ? [] : ports.clock.wallMs() - sinceMs
  })
  const ages = [
    observation.digest(site)?.ageMs,
    ...peersOfSite(state, site).map((peer) => agreement.mesh.contact.sinceMs(peer)),
    ...missed.map((ms) => Math.max(0, ms) + NOTICED_MS),
  ]
  // Ages of the last contact with the site are dropped if they reach back before this peer's start, because the peer
  // heard nothing then.
  const known = ages.filter((ms): ms is number => ms !== undefined && ms < ports.clock.nowMs() - startedMs)
  return known.length === 0 ? undefined : Math.round(Math.min(...known))
}

function heldOf(context: Context, site: string): Omit<Report, 'answers'> {
  const { agreement, copies, points } = context
  const { state } = agreement.mesh
  const copy = copies.all().find(({ name }) => name === `site/${state.sites[site]?.name}`)
  const replicas = points.holdings.vms().flatMap((id) => {
    const point = points.holdings.of(id).findLast(({ role }) => role === 'replica')?.point
    if (point === undefined || homeOf(state, id).site !== site) return []
    const { atMs, name } = points.settings.applyTo(point)
    return [{ id, name, atMs, isOff: points.settings.isStopped(id) ?? wasOff(point) }]
  })
  const vms = Object.values(copy?.state.vms ?? {})
    .filter(({ deleting }) => !deleting)
    .map(({ id, name, wanted }) => ({ id, name, start: wanted === 'running' }))
  return {
    silentMs: silenceOfSite(context, site) ?? null,
    replicas: replicas.toSorted((a, b) => b.atMs - a.atMs).slice(0, SITE_VMS_MAX),
    ...(copy &&
      copy.appliedIndex > 0 && { log: { generation: copy.generation, index: copy.appliedIndex, vms } }),
  }
}

export function* findRemains(context: Context, site: string): Routine<Remains> {
  const { agreement, config } = context
  const connected = new Set([config.identity.peer, ...context.observation.liveness.reached()])
  const peers = Object.values(agreement.mesh.state.peers).flatMap((peer) =>
    peer.site === site || context.observation.liveness.isAsleep(peer.id) ? [] : [peer.id],
  )
  const answered = yield* parallel(peers, function* (peer) {
    if (!connected.has(peer)) return undefined
    const timeoutMs = 3 * PROBE_MS
    const report = yield* attempt(ask(context, peer, 'recovery.remains', { site }, { timeoutMs }))
    return report.ok ? report.value : undefined
  })
  const reports = answered.filter((each) => each !== undefined)
  const silences = reports.flatMap(({ silentMs }) => silentMs ?? [])
  return {
    answers: reports.find(({ answers }) => answers !== '')?.answers ?? '',
    silentMs: silences.length === 0 ? undefined : Math.min(...silences),
    ...vmsOf(context, site, reports),
    missing: peers.flatMap((peer, at) => (answered[at] ? [] : [uniqueNameOf(context, peer)])).toSorted(),
    meshLogs: new Map(peers.map((peer, at) => [peer, answered[at]?.mesh])),
  }
}

/**
 * Lists the VMs of a lost site. Replicas outlive their VM, so a replica proves that a VM exists only if neither the
 * site's gossiped digest nor a copy of its log lists the site's VMs.
 */
function vmsOf(
  context: Context,
  site: string,
  reports: readonly Report[],
): Pick<Remains, 'isListed' | 'vms'> {
  const { state } = context.agreement.mesh
  const digest = context.observation.digest(site)?.digest
  const [log] = reports.flatMap((each) => each.log ?? []).toSorted(newestFirst)
  const reported = showVms(context)
    .filter((vm) => vm.site === state.sites[site]?.name)
    .map(({ id, name, wanted }) => ({ id, name, start: wanted === 'running' }))
  const listed = new Map([...reported, ...(log?.vms ?? [])].map((vm) => [vm.id, vm]))
  const isListed = log !== undefined || (digest !== undefined && digest.vmsTotal <= digest.vms.length)
  const replicas = reports.flatMap((each) => each.replicas).toSorted((a, b) => b.atMs - a.atMs)
  const held = new Set(replicas.map(({ id }) => id))
  const vms = new Map<VmId, KnownVm>(
    [...listed].map(([id, vm]) => [id, { ...vm, hasReplica: held.has(id), isGone: false }]),
  )
  // If several VMs share a name, only the VM with the newest replica can still exist.
  const names = new Set([...listed.values()].map(({ name }) => name))
  const doubted = misdated(replicas.toReversed(), context.observation.time().latestMs)
  const byName = Map.groupBy(replicas, ({ name }) => name)
  for (const { id, isOff, name } of replicas) {
    if (vms.has(id)) continue
    const named = byName.get(name) ?? []
    const isAmbiguous = named.some((each) => each.id !== id) && named.some((each) => doubted.has(each))
    vms.set(id, {
      id,
      name,
      start: !isOff,
      hasReplica: true,
      isGone: isListed || names.has(name),
      isAmbiguous,
    })
    if (!isAmbiguous) names.add(name)
  }
  return { isListed, vms: [...vms.values()].filter(({ id }) => homeOf(state, id).site === site) }
}
