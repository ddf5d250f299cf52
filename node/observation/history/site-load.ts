/** Joins the load histories of a site's hosts into the recorded load of all its VMs. It does no I/O. */
import type { Load, Size } from '../../placement/planner/snapshot.ts'
import type { Measure } from '../../rpc/history-tiers.ts'

export const LOAD_MEASURES = ['cpu', 'steal', 'memory', 'diskRead', 'diskWritten'] as const
/**
 * The greatest age of its newest load value at which a host counts as measured. Older load says too little about the
 * host's spare capacity.
 */
const MEASURED_MS = 15 * 60_000
/**
 * The most values that may be missing at the end of a host's history, which matters with short steps. With more
 * missing, the host's VMs would look idle.
 */
const MISSED_MAX = 3

export type Stretch = { readonly endMs: number; readonly stepMs: number; readonly points: number }
export type SiteLoad = Stretch & {
  /** For each VM, its CPU, memory and disk series, concatenated in one array. */
  readonly vms: Map<string, Float32Array>
  /** For each host, the time up to which its history was read, and the times at which its values begin and end. */
  readonly hosts: Map<string, { readMs: number; firstMs: number; lastMs: number }>
}
/** Load series as peers send them, with shares in percent. */
type Series = Partial<Record<Measure, readonly (number | null)[] | undefined>>

/**
 * Copies the values of `known` that fall into a later stretch of time, including those of hosts that have since gone to
 * sleep. `known` is not changed, because a plan may be reading it.
 */
export function* carriedOver(
  known: SiteLoad | undefined,
  stretch: Stretch,
  exists: (id: string) => boolean,
): Generator<void, SiteLoad> {
  const { endMs, points, stepMs } = stretch
  const load: SiteLoad = { endMs, points, stepMs, vms: new Map(), hosts: new Map() }
  if (known?.stepMs !== stepMs || known.points !== points || known.endMs > endMs) return load
  const passed = (endMs - known.endMs) / stepMs
  for (const [host, times] of known.hosts) if (exists(host)) load.hosts.set(host, { ...times })
  for (const [vm, old] of known.vms) {
    if (!exists(vm)) continue
    const values = new Float32Array(old.length)
    for (let at = 0; at < old.length; at += points) values.set(old.subarray(at + passed, at + points), at)
    if (load.vms.set(vm, values).size % 512 === 0) yield
  }
  return load
}

/**
 * Returns the index from which a host's history must be read. The newest known value is read again, because it may have
 * lacked a reading.
 */
export function unreadFrom({ endMs, hosts, points, stepMs }: SiteLoad, host: string): number {
  const { readMs = -Infinity } = hosts.get(host) ?? {}
  return readMs === endMs ? points : Math.max(0, points - (endMs - readMs) / stepMs - 1)
}

/** Returns the time at which the step with this index begins. */
export const timeAt = ({ endMs, points, stepMs }: Stretch, index: number): number =>
  endMs - (points - index) * stepMs

export function addHost(
  load: SiteLoad,
  host: string,
  from: number,
  until: number,
  { memory = [] }: Series = {},
): void {
  const times = { firstMs: Infinity, lastMs: -Infinity, ...load.hosts.get(host), readMs: timeAt(load, until) }
  for (const [at, value] of memory.entries()) {
    if (value === null) continue
    times.firstMs = Math.min(times.firstMs, timeAt(load, from + at))
    times.lastMs = timeAt(load, from + at + 1)
  }
  load.hosts.set(host, times)
}

/**
 * Adds a VM's load series from one host. In the time step in which the VM moved, two hosts have a value, and the larger
 * value counts.
 */
export function addVm(
  { points, vms }: SiteLoad,
  vm: string,
  size: Omit<Size, 'diskBytes'>,
  from: number,
  series: Series,
): void {
  const { cpu = [], diskRead = [], diskWritten = [], memory = [], steal = [] } = series
  const values = vms.get(vm) ?? new Float32Array(3 * points)
  const put = (at: number, value: number): void => void (values[at] = Math.max(values[at] ?? 0, value))
  for (let at = 0; at < Math.min(memory.length, points - from); at++) {
    put(from + at, (Math.min(100, (cpu[at] ?? 0) + (steal[at] ?? 0)) / 100) * size.cpus)
    put(points + from + at, ((memory[at] ?? 0) / 100) * size.memoryMiB)
    put(2 * points + from + at, (diskRead[at] ?? 0) + (diskWritten[at] ?? 0))
  }
  vms.set(vm, values)
}

/**
 * Returns the number of time steps since the site's load history began. Earlier steps are left out, because their zeros
 * would look like a quiet time.
 */
export function lengthOf({ endMs, hosts, points, stepMs }: SiteLoad): number {
  const firstMs = Math.min(endMs, ...hosts.values().map((each) => each.firstMs))
  return Math.min(points, (endMs - firstMs) / stepMs)
}

export function loadOf({ points, vms }: SiteLoad, vm: string, length: number): Load {
  const values = vms.get(vm) ?? new Float32Array(3 * points)
  const part = (nth: number): Float32Array => values.subarray(nth * points - length, nth * points)
  return { cpu: part(1), memory: part(2), disk: part(3) }
}

export function isMeasured({ endMs, hosts, stepMs }: SiteLoad, host: string, nowMs: number): boolean {
  const { lastMs = -Infinity, readMs } = hosts.get(host) ?? {}
  return readMs === endMs && nowMs - lastMs <= MEASURED_MS && endMs - lastMs <= MISSED_MAX * stepMs
}
