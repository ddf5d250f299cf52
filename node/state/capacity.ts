/**
 * The check by the site's state machine that a host has the capacity for a VM. The proposer has chosen the host
 * (node/placement/); this check only stops two proposals from taking the same capacity.
 *
 * This code is frozen. Every member runs it on every entry, and keeps its refusals, so a change here makes two versions
 * disagree about one log. test/fixtures/logs holds each refusal. A new condition for hosts belongs in
 * node/placement/filters.ts, and needs no feature level.
 */
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { Words } from '../../protocols/wording/phrases.ts'
import type { SiteState, SiteVm } from './site.ts'
import { agreedSpec } from './vm-spec.ts'
import { standbyOf } from './pair-status.ts'
import { deviceTaken } from './devices.ts'
import { HOMELABS } from '../../protocols/features.ts'

type Resources = { cpus: number; memoryMiB: number; diskBytes: number }
type Labels = Readonly<Record<string, string>>

/** What a VM needs of a host. The host must carry all of `labels`. */
export type Demand = Readonly<Resources> & { readonly labels: Labels }

export type HostLoad = {
  readonly id: PeerId
  readonly name: string
  readonly capacity: Readonly<Resources> & { readonly driver: string; readonly labels: Labels }
  /**
   * The resources of the VMs that are placed on the host, are moving to it, or have their synchronous copy or a
   * reservation there.
   */
  readonly committed: Resources
}

/**
 * Virtual CPUs that a host may commit per physical CPU. Edge guests are idle most of the time, so a busy host only
 * slows them down. Memory and disk are never overcommitted: a guest that runs out of them fails.
 */
export const CPU_OVERCOMMIT = 4
const MIB = 1024 ** 2

/**
 * The capacity checks, in the order in which they run. Each returns why it refuses the host. They compare with the
 * host's committed resources, not with its current usage.
 */
export const CAPACITY = {
  hypervisor: ({ capacity }) => (capacity.driver === 'none' ? { say: 'no-hypervisor' } : undefined),
  memory: ({ capacity, committed }, { memoryMiB }) =>
    shortage('lacks-memory', memoryMiB, committed.memoryMiB, capacity.memoryMiB),
  cpu: ({ capacity, committed }, { cpus }) =>
    shortage('lacks-cpus', cpus, committed.cpus, capacity.cpus * CPU_OVERCOMMIT),
  disk: ({ capacity, committed }, { diskBytes }) => {
    const freeBytes = capacity.diskBytes - committed.diskBytes
    if (diskBytes <= freeBytes) return undefined
    const wanted = Math.ceil(diskBytes / MIB)
    const free = Math.floor(Math.max(0, freeBytes) / MIB)
    return { say: 'lacks-disk', wanted, free, all: Math.floor(capacity.diskBytes / MIB) }
  },
  labels: ({ capacity }, { labels }) => {
    for (const [key, value] of Object.entries(labels)) {
      const own = Object.hasOwn(capacity.labels, key) ? capacity.labels[key] : undefined
      if (own === undefined) return { say: 'no-label', key, value }
      if (own !== value) return { say: 'other-label', key, own, value }
    }
    return undefined
  },
} as const satisfies Record<string, (host: HostLoad, demand: Demand) => Words | undefined>

const shortage = (
  say: 'lacks-memory' | 'lacks-cpus',
  wanted: number,
  used: number,
  all: number,
): Words | undefined =>
  wanted <= all - used
    ? undefined
    : { say, wanted: Math.ceil(wanted), free: Math.floor(Math.max(0, all - used)), all }

type Sized = { readonly spec: string; readonly disks?: SiteVm['disks'] }

export function noRoom(
  state: SiteState,
  id: PeerId,
  vm: Sized & { readonly id?: string; readonly name: string },
  level: number,
): Failure | undefined {
  const host = hostLoads(state, vm.id, level).find((each) => each.id === id)
  if (host === undefined)
    return { code: 'NO_HOST', vm: vm.name, reasons: [{ host: id, why: { say: 'no-capacity' } }] }
  const demand = demandOf(vm, level)
  for (const check of Object.values(CAPACITY)) {
    const why = check(host, demand)
    if (why !== undefined) return { code: 'NO_HOST', vm: vm.name, reasons: [{ host: host.name, why }] }
  }
  return deviceTaken(state, id, vm)
}

/**
 * Returns each host's capacity and committed resources.
 *
 * @param except A VM whose synchronous copy does not count, because the VM would take the copy's place.
 */
export function hostLoads(state: SiteState, except = '', level = HOMELABS): HostLoad[] {
  const hosts = new Map<PeerId, HostLoad>()
  for (const { id, name, ...capacity } of Object.values(state.hosts))
    hosts.set(id, { id, name, capacity, committed: { cpus: 0, memoryMiB: 0, diskBytes: 0 } })
  const commit = (host: PeerId, vm: Sized, runs = true): void => {
    const committed = hosts.get(host)?.committed
    if (committed === undefined) return
    const { cpus, memoryMiB, diskBytes } = demandOf(vm, level)
    committed.diskBytes += diskBytes
    if (!runs) return
    committed.cpus += cpus
    committed.memoryMiB += memoryMiB
  }
  for (const vm of Object.values(state.vms)) {
    commit(vm.host, vm)
    if (vm.move !== undefined) commit(vm.move.host, vm)
    const standby = standbyOf(vm)
    if (standby !== undefined && standby !== vm.move?.host && vm.id !== except)
      commit(standby, vm, vm.pair?.reserves === true)
  }
  for (const each of Object.values(state.reservations)) if (each.lapsed !== true) commit(each.host, each)
  return [...hosts.values()]
}

/** Returns the resources and labels that a VM needs. A reservation has no `disks`, so only the sizes in its spec count. */
export function demandOf(vm: Sized, level = HOMELABS): Demand {
  const { cpus, memoryMiB, labels, disks } = agreedSpec(vm)
  const diskBytes = disks.reduce(
    (sum, { sizeMiB }, index) => sum + Math.max((sizeMiB ?? 0) * MIB, vm.disks?.[index]?.bytes ?? 0),
    0,
  )
  return { cpus, memoryMiB, diskBytes, labels, ...(level >= HOMELABS && reserveOf(vm)) }
}

/**
 * Returns what a container on its host's kernel reserves in place of its limits. The validation of log entries does not
 * cover these keys, so their values may be anything. CPUs are rounded up to 64ths, whose sums are exact in any order.
 */
export function reserveOf(vm: Sized): Pick<Resources, 'cpus' | 'memoryMiB'> | undefined {
  const spec: ReturnType<typeof agreedSpec> & Record<string, unknown> = agreedSpec(vm)
  const { cpuLimit, isolation, memoryLimit, reserve, runtime } = spec
  if (runtime !== 'container' || isolation === 'vm' || typeof reserve !== 'object' || reserve === null)
    return undefined
  const { cpus = 0, memoryMiB = 64 } = reserve as Record<string, unknown>
  if (typeof cpus !== 'number' || typeof memoryMiB !== 'number' || cpus < 0 || memoryMiB < 0) return undefined
  return {
    cpus: Math.min(Math.ceil(cpus * 64) / 64, cpuLimit === 'none' ? 65_536 : spec.cpus),
    memoryMiB: Math.min(Math.ceil(memoryMiB), memoryLimit === 'none' ? 2 ** 30 : spec.memoryMiB),
  }
}
