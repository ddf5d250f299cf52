/** Runs a policy over recorded load: after each value it plans with what was known by then. Steps take no time and never fail. */
import { stepsOf } from './loads.ts'
import { planning } from './plan.ts'
import type { Policy } from './policy.ts'
import type { Load, Snapshot } from './snapshot.ts'
import type { Step } from './steps.ts'
import type { Search } from './work.ts'

const HOUR_MS = 3_600_000

export type Replay = {
  /**
   * The planner's steps that were taken during the replay. `index` is the index of the last recorded load value before
   * the step.
   */
  readonly steps: (Step & { readonly index: number })[]
  moves: number
  movedBytes: number
  /** The share of the VMs' CPU demand that their hosts could not meet. */
  unmetCpuShare: number
  /**
   * The hours in which a host's VMs wanted more CPU than it has, summed over the hosts. `asleepHours` is summed
   * likewise.
   */
  overloadedHours: number
  asleepHours: number
}

type Limits = {
  readonly movesPerDay?: number
  /** Whether the replayed policy may take steps, such as moving a VM, after the recorded load value with this index. */
  readonly isOpen?: (index: number) => boolean
}

export function* replaying(
  snapshot: Snapshot,
  policy: Policy,
  { isOpen, movesPerDay = Infinity }: Limits = {},
): Search<Replay> {
  const { stepMs = HOUR_MS } = snapshot
  const hours = stepMs / HOUR_MS
  const window = Math.ceil(policy.windowMs / stepMs)
  const replay: Replay = {
    steps: [],
    moves: 0,
    movedBytes: 0,
    unmetCpuShare: 0,
    overloadedHours: 0,
    asleepHours: 0,
  }
  let site = snapshot
  let wanted = 0
  let unmet = 0
  for (let index = 0; index < stepsOf(snapshot); index++) {
    const cores = new Map<string | undefined, number>()
    for (const { host, load } of site.vms) cores.set(host, (cores.get(host) ?? 0) + (load?.cpu?.[index] ?? 0))
    for (const { capacity, id, state } of site.hosts) {
      const used = cores.get(id) ?? 0
      wanted += used
      unmet += Math.max(0, used - capacity.cpus)
      if (used > capacity.cpus) replay.overloadedHours += hours
      if (state === 'asleep') replay.asleepHours += hours
    }
    const today = replay.steps.filter((step) => step.kind === 'move' && (index - step.index) * hours < 24)
    const movesMax = Math.min(policy.movesMax, Math.max(0, movesPerDay - today.length))
    const vms = site.vms.map((vm) => ({
      ...vm,
      load: cut(vm.load, Math.max(0, index + 1 - window), index + 1),
    }))
    yield
    const steps =
      isOpen?.(index) === false ? [] : (yield* planning({ ...site, vms }, { ...policy, movesMax })).steps
    for (const step of steps) {
      replay.steps.push({ ...step, index })
      replay.moves += Number(step.kind === 'move')
      replay.movedBytes += step.costBytes
    }
    site = after(site, steps, stepMs)
  }
  return { ...replay, unmetCpuShare: wanted === 0 ? 0 : unmet / wanted }
}

const cut = (load: Load | undefined, from: number, to: number): Load =>
  Object.fromEntries(Object.entries(load ?? {}).map(([name, values]) => [name, values.subarray(from, to)]))

/** Returns the planner's snapshot of a site as it would be `elapsedMs` after the planned steps were taken. */
export function after(snapshot: Snapshot, steps: readonly Step[], elapsedMs: number): Snapshot {
  const moves = new Map(steps.flatMap((step) => (step.kind === 'move' ? [[step.vm, step.to]] : [])))
  const powers = new Map(steps.flatMap((step) => (step.kind === 'move' ? [] : [[step.host, step.kind]])))
  return {
    ...snapshot,
    hosts: snapshot.hosts.map((host) => {
      const kind = powers.get(host.id)
      if (kind === 'sleep') return { ...host, state: 'asleep' }
      if (kind === 'wake')
        return { ...host, state: 'awake', awakeMs: elapsedMs, maySleep: true, isUnmeasured: false }
      return host.awakeMs === undefined ? host : { ...host, awakeMs: host.awakeMs + elapsedMs }
    }),
    vms: snapshot.vms.map((vm) => {
      const host = moves.get(vm.id)
      if (host !== undefined) return { ...vm, host, restedMs: elapsedMs }
      return vm.restedMs === undefined ? vm : { ...vm, restedMs: vm.restedMs + elapsedMs }
    }),
  }
}
