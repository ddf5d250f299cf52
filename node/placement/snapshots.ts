/** Translates hosts, VMs and their rules for the planner (planner/snapshot.ts). */
import type { Words } from '../../protocols/wording/phrases.ts'
import { compare, firstDefined } from '../base/collections.ts'
import { CAPACITY, demandOf } from '../state/capacity.ts'
import { reservedAt, standbyOf } from '../state/pair-status.ts'
import type { SiteState, SiteVm } from '../state/site.ts'
import { isBySite, tiesOf } from '../state/ties.ts'
import type { Tie as WrittenTie } from '../vm/placement-rules.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import { FILTERS, type Host, type PlaceRequest } from './filters.ts'
import { requestOf } from './hosts.ts'
import { needsOf } from './needs.ts'
import { NO_SIZE } from './planner/pieces.ts'
import type { Size, Snapshot, SnapshotHost, SnapshotVm, Tie } from './planner/snapshot.ts'
import { knownAt, pointsAt, rulesOf, whyUnmet } from './rules.ts'
import { portsOf } from './taken-ports.ts'
import { isOfProgram } from '../vm/runtimes.ts'
import { holdsReplicas } from './replica-holders.ts'
import { foldersOf, pinsOf } from '../vm/host-offers.ts'

/**
 * The number of VMs that are translated between two yields. They take a few ms with 256 hosts, if each VM has different
 * rules.
 */
const VMS_AT_ONCE = 8

const sizeOf = ({ cpus, diskBytes, memoryMiB }: Size): Size => ({ cpus, memoryMiB, diskBytes })

/**
 * Translates a host for the planner. All its committed resources count as `held`, which means that the planner cannot
 * move them.
 */
export const snapshotHost = ({ available, capacity, committed, id, name, why }: Host): SnapshotHost => ({
  id,
  name,
  ...(available ? { state: 'awake' } : { state: 'closed', why: why || { say: 'out-of-sight' } }),
  capacity: sizeOf(capacity),
  held: committed,
  labels: capacity.labels,
})

/**
 * Translates a VM's `apart` and `together` rules for the planner. Rules that compare sites are left out, because no
 * step inside a site affects them.
 */
export const plannedTies = (ties: readonly WrittenTie[]): Tie[] =>
  ties
    .filter((tie) => !isBySite(tie))
    .map(({ by, exceptFailover, group, kind, max, weight }) => ({
      kind,
      group,
      by,
      ...(max !== undefined && { max }),
      ...(weight !== undefined && { weight }),
      ...(exceptFailover === true && { yieldsToFailover: true }),
    }))

/** Translates a request into a VM of the planner that needs a host. */
export function newcomer(request: PlaceRequest, hosts: readonly Host[]): SnapshotVm {
  const filters = FILTERS.filter(({ isPlanned }) => !isPlanned)
  const refusals = new Map<string, Words>()
  const scores = new Map<string, number>()
  for (const host of hosts) {
    const why = firstDefined(filters, ({ refuse }) => refuse(host, request))
    const score = pointsAt(host, request).reduce((sum, { points }) => sum + points, 0)
    if (why !== undefined) refusals.set(host.id, why)
    if (score !== 0) scores.set(host.id, score)
  }
  const holders = hosts.filter((host) => holdsReplicas(host, request.spec)).map(({ id }) => id)
  return {
    id: request.id ?? 'new',
    name: request.vm,
    size: sizeOf(request),
    ties: plannedTies(rulesOf(request).ties),
    ...(refusals.size > 0 && { refusals }),
    ...(scores.size > 0 && { scores }),
    ...(holders.length > 0 && { lastResorts: holders }),
  }
}

/**
 * Makes the planner's snapshot of a site. It reads where the VMs are before it first yields, so the site's state may
 * change afterwards. A moving VM counts as being at its destination.
 */
export function* snapshotOf(site: SiteState, all: readonly Host[]): Generator<void, Snapshot> {
  const hosts = new Map(all.map((host) => [host.id, { ...host, committed: { ...host.committed } }]))
  const placed = Object.values(site.vms).flatMap((record) => {
    const host = hosts.get(record.move?.host ?? record.host)
    return host === undefined || record.deleting ? [] : [{ record, host, vm: takenFrom(hosts, host, record) }]
  })
  const vms = Object.values(site.reservations).flatMap((each): SnapshotVm[] => {
    const { host, lapsed, name, vm: id } = each
    const ties = plannedTies(tiesOf(each))
    const counts = ties.length > 0 && !lapsed && hosts.has(host) && site.vms[id] === undefined
    return counts ? [{ id, name, host, ties, size: NO_SIZE, stays: 'is moving', needsNoSpare: true }] : []
  })
  const alike = new Map<string, SnapshotVm>()
  for (const [at, { host, record, vm }] of placed.entries()) {
    if (at % VMS_AT_ONCE === 0) yield
    const spec = specOf(record)
    const request = requestOf(record)
    const { prefer, require } = spec.placement ?? {}
    const key = JSON.stringify([needsOf(spec), spec.labels, spec.devices, spec.protect, require, prefer])
    const like = alike.get(key) ?? newcomer({ ...request, id: undefined, rules: { require, prefer } }, all)
    alike.set(key, like)
    // Two guests cannot share a port or device of one host, so ports and devices become `apart` placement rules.
    const ports = record.wanted === 'running' ? portsOf(record) : []
    vms.push({
      ...like,
      ...(like.refusals?.has(host.id) && { refusals: withOwnHost(like.refusals, host, request) }),
      ...(spec.policy === 'pinned' && { stays: 'is pinned', needsNoSpare: true }),
      ...(isOfProgram(spec) && { stays: 'is run by a driver program', needsNoSpare: true }),
      ...(foldersOf(spec).length > 0 && { stays: 'mounts a folder of its host', needsNoSpare: true }),
      ...(pinsOf(spec).length > 0 && { stays: 'has a disk or a stick of its host', needsNoSpare: true }),
      ...vm,
      ties: [
        ...plannedTies(tiesOf(record)),
        ...(spec.devices ?? []).map((name): Tie => ({ kind: 'apart', group: `device ${name}`, by: 'host' })),
        ...ports.map((port): Tie => ({ kind: 'apart', group: `port ${port}`, by: 'host' })),
      ],
    })
  }
  return { hosts: [...hosts.values()].sort((a, b) => compare(a.id, b.id)).map(snapshotHost), vms }
}

/**
 * Translates a VM for the planner, and subtracts the VM and its synchronous copy from the committed resources of their
 * hosts.
 */
function takenFrom(hosts: ReadonlyMap<string, Host>, host: Host, vm: SiteVm): SnapshotVm {
  const take = ({ committed, id }: Host, size: Size): { host: string; size: Size } => {
    for (const key of ['cpus', 'memoryMiB', 'diskBytes'] as const) committed[key] -= size[key]
    return { host: id, size }
  }
  const size = sizeOf(demandOf(vm))
  const standby = hosts.get(standbyOf(vm) ?? '')
  const copy = reservedAt(vm) === undefined ? { ...NO_SIZE, diskBytes: size.diskBytes } : size
  return {
    id: vm.id,
    name: vm.name,
    ...take(host, size),
    ...(standby && standby !== host && { standby: take(standby, copy) }),
    ...(vm.move && { stays: 'is moving' }),
  }
}

/**
 * Corrects the entry for the VM's own host among the hosts that refuse the VM. Only a broken rule makes a VM leave its
 * host, and rules about round-trip times do not count, because those times fluctuate.
 */
function withOwnHost(
  refusals: ReadonlyMap<string, Words>,
  host: Host,
  request: PlaceRequest,
): Map<string, Words> {
  const lasting = knownAt(host, rulesOf(request).require).filter(({ kind }) => kind !== 'rtt')
  const why = CAPACITY.labels(host, request) ?? whyUnmet(host, lasting)
  const own = new Map(refusals)
  if (why === undefined) own.delete(host.id)
  else own.set(host.id, why)
  return own
}
