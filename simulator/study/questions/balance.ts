/**
 * The `godwit sim` question `balance`: placement under load. Only the placement planner runs. Each site plans for
 * itself, so neither peers nor links need to be simulated.
 */
import { losses, plan } from '../../../node/placement/planner/plan.ts'
import { after, type Replay, replaying } from '../../../node/placement/planner/replay.ts'
import type { Snapshot, SnapshotVm } from '../../../node/placement/planner/snapshot.ts'
import { finish } from '../../../node/placement/planner/work.ts'
import { resolved } from '../../../node/placement/policy/site-policy.ts'
import { many, size } from '../../../node/base/phrases.ts'
import { isActive } from '../../../protocols/rate/schedule.ts'
import { several } from '../../plan/faults.ts'
import type { PlannedSite, PlannedVm } from '../../plan/mesh-plan.ts'
import { labelOf } from '../../plan/names.ts'
import { type Random, random } from '../../random.ts'
import type { Notes } from '../notes.ts'
import { LONG_RUNS, type Question } from '../question.ts'

const AUTO = resolved({ mode: 'auto' })
const SLEEP = resolved({ mode: 'auto', spare: true, sleep: true })
/**
 * The placement planner learns the VMs' load on the first day. The other days show whether the placement becomes
 * stable.
 */
const DAYS = 3
/** The interval between planning rounds. It is twice that of a real leader, which cuts the work to a quarter. */
const STEP_MS = 600_000
const STEPS_A_DAY = 86_400_000 / STEP_MS
const USUAL = { load: 0.1, peak: 0.8, busyMinutes: 240 }
/** Each load sample differs from the value in the network file by up to this share. */
const NOISE = 0.2

export const BALANCE: Question = {
  name: 'balance',
  title: 'Is there room for a failure, and what would rebalancing bring?',
  about:
    `The VMs are created in the order of the file, and run for ${DAYS} days with their load: once without moves, and once under a ` +
    'policy with mode: auto. It also finds the hosts whose loss leaves VMs without room, and those that could sleep.',
  target: 'a site',
  runs: LONG_RUNS,
  measures: [
    'hostsWithoutSpare',
    'unmetShare',
    'balancedUnmetShare',
    'overloadHours',
    'balancedOverloadHours',
    'moves',
    'movedMB',
    'hostsAsleep',
  ],
  leavesOut: 'only the planner ran, without peers or guests; moves take no time and never fail',
  refuses({ sites, vms }, target) {
    if (target === undefined)
      return vms.length === 0 ? 'the network has no VMs: list some under vms' : undefined
    if (!sites.some(({ name }) => name === labelOf(target))) return `no site is called ${target}`
    return vms.some(({ site }) => site === labelOf(target)) ? undefined : `${target} has no VMs`
  },
  simulate({ sites, vms }, seed, notes, target) {
    const bySite = Map.groupBy(vms, ({ site }) => site)
    const asked = sites.filter(({ name }) => bySite.has(name) && name === labelOf(target ?? name))
    const results = asked.map((site) =>
      study(site, bySite.get(site.name) ?? [], random(seed, `load ${site.name}`)),
    )
    noteFigures(notes, results)
    noteFindings(notes, results)
    if (vms.every(({ load, peak }) => load === undefined && peak === undefined))
      notes.finding(
        'The load is made up: each VM is 80 % busy for four hours a day, and else 10 %. Give yours cpus, load, peak and busy.',
      )
    return DAYS * 86_400
  },
}

type Result = ReturnType<typeof study>

function study(site: PlannedSite, vms: readonly PlannedVm[], dice: Random) {
  const created = create(site, vms)
  const loads = new Map(vms.map((vm) => [vm.name, loadOf(vm, dice)]))
  const lastDays = (snapshot: Snapshot, days: number): Snapshot => ({
    ...snapshot,
    stepMs: STEP_MS,
    vms: snapshot.vms.map((vm) => ({
      ...vm,
      load: { cpu: (loads.get(vm.id) as Float32Array).subarray(-days * STEPS_A_DAY) },
    })),
  })
  const replay = (isOpen: boolean): Replay =>
    finish(
      replaying(lastDays(created, DAYS), AUTO.planner, {
        movesPerDay: AUTO.movesPerDay,
        isOpen: () => isOpen,
      }),
    )
  const fixed = replay(false)
  const balanced = replay(site.peers > 1)
  const rested = lastDays(after(created, balanced.steps, AUTO.planner.restMs), 1)
  const placed = new Set(created.vms.map(({ id }) => id))
  return {
    site,
    fixed,
    balanced,
    demand: sum([...placed], (id) => loads.get(id)?.reduce((all, each) => all + each) ?? 0),
    refused: vms.filter(({ name }) => !placed.has(name)).map(({ name }) => `${site.name}/${name}`),
    fatal: finish(losses(created, AUTO.planner)).filter(({ stranded }) => stranded.length > 0),
    asleep: plan(rested, SLEEP.planner).steps.filter(({ kind }) => kind === 'sleep').length,
  }
}

/** Places the VMs one after another, before their load is known, as `vm create` does. */
function create({ cpus, memoryMiB, name, peers, witness }: PlannedSite, vms: readonly PlannedVm[]): Snapshot {
  const hosts = Array.from({ length: peers }, (_, at) => {
    const id = `${name}/${at + 1}`
    return {
      id,
      name: id,
      state: 'awake' as const,
      maySleep: true,
      capacity: { cpus, memoryMiB, diskBytes: 0 },
    }
  })
  const placed: SnapshotVm[] = []
  const hostFor = (vm: SnapshotVm): string | undefined => {
    const { steps } = plan({ hosts, vms: [...placed, vm] }, { ...AUTO.planner, goals: ['hosts'] })
    return steps.length === 1 && steps[0]?.kind === 'move' ? steps[0].to : undefined
  }
  for (const each of vms) {
    const vm = {
      id: each.name,
      name: each.name,
      size: { cpus: each.cpus ?? 1, memoryMiB: each.memoryMiB, diskBytes: 0 },
    }
    const host = hostFor(vm)
    if (host === undefined) continue
    const standby = each.failover && hostFor({ ...vm, refusals: new Map([[host, 'runs it']]) })
    placed.push({ ...vm, host, ...(standby && { standby: { host: standby, size: vm.size } }) })
  }
  // Automatic failover needs three votes.
  const awakeMin = vms.some(({ failover }) => failover) ? 3 - Number(witness !== undefined) : 1
  return { hosts, vms: placed, awakeMin }
}

function loadOf(
  { busy, cpus = 1, load = USUAL.load, peak = Math.max(load, USUAL.peak) }: PlannedVm,
  dice: Random,
): Float32Array {
  const from = 60 * dice.below(24)
  const hours = busy ?? { from, until: (from + USUAL.busyMinutes) % 1_440 }
  return Float32Array.from({ length: DAYS * STEPS_A_DAY }, (_, at) => {
    const share = isActive(hours, { day: 0, minute: ((at * STEP_MS) / 60_000) % 1_440 }) ? peak : load
    return cpus * Math.min(1, share * (1 + NOISE * (2 * dice() - 1)))
  })
}

function noteFigures(notes: Notes, results: readonly Result[]): void {
  const total = (value: (result: Result) => number): number => Math.round(100 * sum(results, value)) / 100
  const demand = sum(results, (each) => each.demand) || 1
  const unmet = (run: 'fixed' | 'balanced'): number =>
    total((each) => (100 * each[run].unmetCpuShare * each.demand) / demand)
  Object.assign(notes.measures, {
    hostsWithoutSpare: total(({ fatal }) => fatal.length),
    unmetShare: unmet('fixed'),
    balancedUnmetShare: unmet('balanced'),
    overloadHours: total(({ fixed }) => fixed.overloadedHours),
    balancedOverloadHours: total(({ balanced }) => balanced.overloadedHours),
    moves: total(({ balanced }) => balanced.moves),
    movedMB: total(({ balanced }) => balanced.movedBytes / 1e6),
    hostsAsleep: total(({ asleep }) => asleep),
  } satisfies Notes['measures'])
}

/**
 * The possible findings. Each key begins a sentence, and its function returns the names that one site adds to that
 * sentence.
 */
const FINDINGS: Readonly<Record<string, (result: Result) => string | string[] | false>> = {
  'No host has room for these VMs, which are left out': ({ refused }) => refused,
  'Room for the loss of any host': ({ fatal, site }) => fatal.length === 0 && site.peers > 1 && site.name,
  'No room for the loss of': ({ fatal, site }) =>
    site.peers > 1 &&
    fatal.map(
      ({ host, missing, stranded }) =>
        `${host} (${many(stranded.length, 'VM')} with ${size(missing.memoryMiB * 1024 ** 2)} would stay down)`,
    ),
  'A single host, so its VMs have nowhere to go in their site': ({ site }) => site.peers === 1 && site.name,
  'Moves remove most of the overload at': (result) =>
    isRelieved(result) && `${result.site.name} (${many(result.balanced.moves, 'move')})`,
  'Short of CPUs also with mode: auto': (result) =>
    result.balanced.overloadedHours > 0 && !isRelieved(result) && result.site.name,
  'Hosts could sleep at': ({ asleep, site }) => asleep > 0 && `${site.name} (${asleep} of ${site.peers})`,
}

const isRelieved = ({ balanced, fixed }: Result): boolean => balanced.unmetCpuShare < fixed.unmetCpuShare / 2

function noteFindings(notes: Notes, results: readonly Result[]): void {
  for (const [text, named] of Object.entries(FINDINGS)) {
    const names = results.flatMap((result) => named(result) || [])
    if (names.length > 0) notes.finding(`${text}: ${several(names)}.`, text)
  }
}

const sum = <T>(items: readonly T[], value: (item: T) => number): number =>
  items.reduce((all, each) => all + value(each), 0)
