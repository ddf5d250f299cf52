/**
 * Tracks the check results and the load of one fleet's VMs at a site's leader. A new leader reads from the log how long
 * checks have failed. It restarts the bake time, because it cannot know whether the checks kept passing meanwhile.
 */
import type { VmId } from '../../../protocols/ids.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { TRY_MS } from '../../drivers/guest-access/checks.ts'
import type { Answer } from '../../rpc/operations.ts'
import { isUnexpected } from '../../state/disk-labels.ts'
import type { Member } from '../../state/fleets/site-fleets.ts'
import { agreedSpec } from '../../state/vm-spec.ts'
import { ask } from '../../toolkit/ask.ts'
import { catchUp } from '../../toolkit/logs.ts'
import { type BootTrial, HOLD_MS, judgeBoot, type Life } from '../../vm/boot-trial.ts'
import { LOAD_MS, LOADS_KEPT } from './rules/counts.ts'
import { isStoppedByFleet, isToRun } from './rules/members.ts'
import type { Trial } from './rules/site-steps.ts'
import type { Placed } from '../../state/fleets/fleet-vms.ts'
import type { Context } from './context.ts'

/**
 * The name of the check that the site reaches the mesh's leader. The check is dropped once it has succeeded, because a
 * later outage is not the fault of the fleet's revision.
 */
const MESH = 'mesh'
/** The most time that is counted between two check results. A longer gap is time in which the VM was not checked. */
const GAP_MS_MAX = 30_000

const ON: readonly string[] = ['starting', 'running', 'paused', 'asleep', 'stopping']

export class Trials {
  /** The recent total CPU loads of the fleet's VMs, from which `countOf` decides how many VMs run. */
  loads: number[] = []
  /** The guests that the fleet has stopped but that are still on, each with the time at which this was first seen. */
  lingering = new Map<VmId, number>()
  readonly #context: Context
  /**
   * The health check results of the fleet's VMs, keyed by each VM's index in the fleet. `atMs` is the time of the last
   * answer, if that answer had a result.
   */
  readonly #trials = new Map<number, Trial & { readonly key: string; readonly atMs: number | undefined }>()
  /** The signs of life of the fleet's VMs, by index. Unlike the results of checks, they outlast a phase. */
  readonly #boots = new Map<number, BootTrial & { readonly key: string }>()
  #cpu = { count: 0, atMs: -Infinity, used: new Map<VmId, { seconds: number; atMs: number }>() }

  constructor(context: Context) {
    this.#context = context
  }

  of(member: Member): Trial | undefined {
    const trial = this.#trials.get(member.index)
    if (trial?.key === this.#keyOf(member)) return trial
    this.#trials.delete(member.index)
    return undefined
  }

  *check(placed: Placed): Routine {
    const { member } = placed
    const key = this.#keyOf(member)
    const { life, why: fault, ...facts } = yield* this.#tryChecks(placed)
    const { failingMs = member.failingMs ?? 0, passingMs, why: last = '' } = this.of(member) ?? {}
    const nowMs = this.#context.ports.clock.nowMs()
    const gapMs = Math.min(GAP_MS_MAX, nowMs - (this.#trials.get(member.index)?.atMs ?? nowMs))
    const boot = life && this.#judgeBoot(member, life, nowMs)
    const why = boot === undefined ? fault : whyFailing(member, boot, fault)
    // Each reset uses up a part of the deadline, so that the trial of a guest that keeps restarting ends.
    const lostMs = boot?.wasReset ? Math.max(gapMs, HOLD_MS) : gapMs
    this.#trials.set(member.index, {
      ...facts,
      boot,
      key,
      atMs: why === undefined ? undefined : nowMs,
      failingMs: failingMs + (why ? lostMs : 0),
      passingMs: why === '' ? (passingMs ?? -gapMs) + gapMs : undefined,
      why: why || last,
    })
  }

  #judgeBoot(member: Member, life: Life, nowMs: number): BootTrial {
    const key = this.#keyOf({ ...member, phase: 'checking' })
    const before = this.#boots.get(member.index)
    const boot = judgeBoot(before?.key === key ? before : undefined, life, nowMs)
    this.#boots.set(member.index, { ...boot, key })
    return boot
  }

  *#tryChecks(placed: Placed): Routine<Answer<'fleet.check'>> {
    const context = this.#context
    const { member, vm } = placed
    const checks = member.has.checks.filter((check) => check !== MESH)
    const params = { name: vm.id, checks, ...(vm.renewal && { renewal: vm.renewal.id }) }
    const reply = yield* attempt(ask(context, vm.host, 'fleet.check', params, { timeoutMs: 3 * TRY_MS }))
    // A check's result says nothing about the fleet's revision if the label of the VM's disks shows that they are not
    // the disks that the fleet expects.
    if (!reply.ok || isUnexpected(reply.value.label, vm, member)) return {}
    const { life: _, why, ...facts } = reply.value
    if (!isToRun(placed)) return facts
    if (why !== '' || member.phase !== 'checking' || !member.has.checks.includes(MESH)) return reply.value
    const read = yield* attempt(catchUp(context, 'mesh'))
    return { ...reply.value, why: read.ok ? '' : 'the site does not reach the mesh' }
  }

  noteStops(all: readonly Placed[]): void {
    const { observation, ports } = this.#context
    const isOn = ({ vm }: Placed): boolean =>
      observation.sample(vm.host)?.sample.vms.some(({ id, state }) => id === vm.id && ON.includes(state)) ===
      true
    const late = all.filter(isStoppedByFleet).filter(isOn)
    this.lingering = new Map(late.map(({ vm }) => [vm.id, this.lingering.get(vm.id) ?? ports.clock.nowMs()]))
  }

  /**
   * Adds a value to `loads`, computed from the samples of the VMs' hosts. A minute in which a VM was started or had no
   * sample is not counted, and clears `loads`.
   */
  measure(all: readonly Placed[], count: number): void {
    const { observation, ports } = this.#context
    const before = this.#cpu
    const nowMs = ports.clock.nowMs()
    if (count === before.count && nowMs - before.atMs < LOAD_MS) return
    this.#cpu = { count, atMs: nowMs, used: new Map() }
    let load = count === before.count ? 0 : NaN
    for (const { vm } of all.filter(isToRun)) {
      const seen = observation.sample(vm.host)
      const seconds =
        seen?.sample.vms.find(({ id, state }) => id === vm.id && state === 'running')?.cpuSeconds ?? NaN
      const now = { seconds, atMs: nowMs - (seen?.ageMs ?? 0) }
      const was = before.used.get(vm.id)
      this.#cpu.used.set(vm.id, now)
      const share =
        was && now.atMs - was.atMs > LOAD_MS / 2
          ? (1_000 * (seconds - was.seconds)) / (now.atMs - was.atMs)
          : NaN
      load += share >= 0 ? Math.min(1, share / agreedSpec(vm).cpus) : NaN
    }
    this.loads = Number.isNaN(load) ? [] : [...this.loads, load].slice(-LOADS_KEPT)
  }

  /**
   * Returns the key under which the check results of a fleet's VM stay valid. It includes the VM's `origin`, which says
   * where its disks came from, so that results from other disks do not count.
   */
  #keyOf({ has, phase, vm }: Member): string {
    const origin = this.#context.agreement.site.state.vms[vm]?.origin?.id
    return `${vm} ${origin} ${phase} ${has.revision} ${has.digest}`
  }
}

/**
 * Returns why a running guest does not pass at present, or an empty string. A guest without any sign of life passes,
 * unless it or the guest before it has given one.
 * @param fault The result of its checks.
 */
function whyFailing({ sign }: Member, boot: BootTrial, fault = ''): string {
  if (boot.state === 'failed') return boot.why
  if (fault !== '') return fault
  if (boot.wasReset) return 'it keeps restarting'
  return boot.state === 'silent' && (boot.hasGivenSign || sign === 'expected') ? boot.why : ''
}
