/** What the peers of other sites have of a site that may be lost: when they last heard it, replicas of its VMs, and copies of its log. */
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { SITE_VMS_MAX, WATCH_MS } from '../../../../protocols/limits.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { all, firstFound } from '../../../base/tasks.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { homeOf, peersOfSite } from '../../../state/mesh.ts'
import type { Context, HandlersCb } from '../../../toolkit/context.ts'
import { connectedOf, uniqueNameOf } from '../../../toolkit/lookup.ts'
import { showVms } from '../../vms/list.ts'
import { suspending } from '../../../toolkit/old/bridge.ts'

type Report = Answer<'recovery.remains'>
export type KnownVm = {
  readonly id: VmId
  readonly name: string
  readonly start: boolean
  readonly hasReplica: boolean
  /** It has replicas, but the site has deleted it. */
  readonly isGone: boolean
}
export type Remains = {
  /** A peer of the site that has just answered one of the others; empty if none. */
  readonly answers: string
  /** Since any peer has heard of the site. Undefined if none has since its own start. */
  readonly silentMs: number | undefined
  readonly isListed: boolean
  /** Those whose home it still is. */
  readonly vms: readonly KnownVm[]
  readonly missing: readonly string[]
}

/** Several round trips over a satellite. */
const PROBE_MS = 3_000

export const REMAINS = {
  'recovery.remains'(context, { params: { site }, done }) {
    const probe = (peer: PeerId, next: (name: string | undefined) => void): void =>
      context.rpc.call(
        peer,
        'host.abilities',
        {},
        (outcome) =>
          next(
            outcome.ok || outcome.failure.code === 'UNSUPPORTED' ? uniqueNameOf(context, peer) : undefined,
          ),
        { timeoutMs: PROBE_MS },
      )
    firstFound(connectedOf(context, site), probe, (answers = '') =>
      done(ok({ answers, ...heldOf(context, site) })),
    )
  },
} satisfies HandlersCb

/** About how long membership takes to notice that a site is gone. */
const NOTICED_MS = 2 * WATCH_MS

function heldOf(context: Context, site: string): Omit<Report, 'answers'> {
  const { agreement, copies, observation, points, ports, startedMs } = context
  const { state } = agreement.mesh
  const copy = copies.all().find(({ name }) => name === `site/${state.sites[site]?.name}`)
  // A quiet site publishes nothing for hours, and is still there as long as membership says so.
  const missed = peersOfSite(state, site).flatMap((peer) => {
    const sinceMs = observation.liveness.silent.get(peer)
    return observation.liveness.reachability(peer).reachable
      ? 0
      : sinceMs === undefined
        ? []
        : ports.clock.wallMs() - sinceMs
  })
  const ages = [observation.digest(site)?.ageMs, ...missed.map((ms) => Math.max(0, ms) + NOTICED_MS)]
  // A peer has heard nothing from before its start.
  const known = ages.filter((ms): ms is number => ms !== undefined && ms < ports.clock.nowMs() - startedMs)
  const replicas = points.holdings.vms().flatMap((id) => {
    const point = points.holdings.of(id).findLast(({ role }) => role === 'replica')?.point
    return point && homeOf(state, id).site === site ? [{ id, name: point.name, atMs: point.atMs }] : []
  })
  const vms = Object.values(copy?.state.vms ?? {})
    .filter(({ deleting }) => !deleting)
    .map(({ id, name, wanted }) => ({ id, name, start: wanted === 'running' }))
  return {
    silentMs: known.length === 0 ? null : Math.round(Math.min(...known)),
    replicas: replicas.toSorted((a, b) => b.atMs - a.atMs).slice(0, SITE_VMS_MAX),
    ...(copy &&
      copy.appliedIndex > 0 && { log: { generation: copy.generation, index: copy.appliedIndex, vms } }),
  }
}

export function findRemainsCb(context: Context, site: string, done: (remains: Remains) => void): void {
  const { agreement, config, rpc } = context
  const connected = new Set([config.identity.peer, ...context.observation.liveness.reached()])
  const peers = Object.values(agreement.mesh.state.peers).flatMap((peer) =>
    peer.site === site || context.observation.liveness.isAsleep(peer.id) ? [] : [peer.id],
  )
  const ask = (peer: PeerId, next: (report: Report | undefined) => void): void => {
    if (!connected.has(peer)) return next(undefined)
    rpc.call(peer, 'recovery.remains', { site }, (outcome) => next(outcome.ok ? outcome.value : undefined), {
      timeoutMs: 3 * PROBE_MS,
    })
  }
  all(peers, ask, (answered) => {
    const reports = answered.filter((each) => each !== undefined)
    const silences = reports.flatMap(({ silentMs }) => silentMs ?? [])
    done({
      answers: reports.find(({ answers }) => answers !== '')?.answers ?? '',
      silentMs: silences.length === 0 ? undefined : Math.min(...silences),
      ...vmsOf(context, site, reports),
      missing: peers.flatMap((peer, at) => (answered[at] ? [] : [uniqueNameOf(context, peer)])).toSorted(),
    })
  })
}

/** Replicas outlive their VM, so they count alone only where neither a digest nor a copy of the log lists the site's VMs. */
function vmsOf(
  context: Context,
  site: string,
  reports: readonly Report[],
): Pick<Remains, 'isListed' | 'vms'> {
  const { state } = context.agreement.mesh
  const digest = context.observation.digest(site)?.digest
  const [log] = reports
    .flatMap((each) => each.log ?? [])
    .toSorted((a, b) => b.generation - a.generation || b.index - a.index)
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
  // Of several VMs with one name, only that with the newest replica can still exist.
  const names = new Set([...listed.values()].map(({ name }) => name))
  for (const { id, name } of replicas) {
    if (vms.has(id)) continue
    vms.set(id, { id, name, start: true, hasReplica: true, isGone: isListed || names.has(name) })
    names.add(name)
  }
  return { isListed, vms: [...vms.values()].filter(({ id }) => homeOf(state, id).site === site) }
}

export const findRemains = suspending(findRemainsCb)
