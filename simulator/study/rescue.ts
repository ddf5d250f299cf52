/**
 * Measures how long each protected VM is down after its host loses power, and how many writes it loses. An armed VM
 * comes back by itself. For the other VMs a simulated operator runs the recovery commands as soon as the mesh accepts
 * them.
 */
import type { FailoverPlan } from '../../node/rpc/operations/failover.ts'
import { captureMsOf, DEFAULT_RPO } from '../../node/vm/protection/protection.ts'
import { describeFailure } from '../../protocols/errors.ts'
import type { Outcome } from '../../protocols/outcome.ts'
import type { SimHost } from '../host.ts'
import { COUNT_MS, type RunningGuest } from '../hypervisor.ts'
import { several } from '../plan/faults.ts'
import type { Notes } from './notes.ts'
import { ruleOf, type Scene, type SceneVm } from './scene.ts'

type Case = {
  readonly vm: SceneVm
  readonly id: string
  /** The guest's counter when the power failed, from which the lost writes are calculated. */
  readonly count: number
  readonly isArmed: boolean
  /** The command that the operator ran to bring the VM back, or empty if there was none. */
  command: string
  /** The reason why the VM cannot come back, or empty if none is known. */
  why: string
  back?: { readonly host: string; readonly afterMs: number; readonly lostMs: number }
}

const LOOK_MS = 50
const TYPE_MS = 2_000
const RESCUE_MS_MAX = 180_000
/**
 * The longest wait for a random moment between two recovery points. With a longer wait the simulation would take
 * minutes.
 */
const PHASE_MS_MAX = 120_000
/**
 * The most VMs that each get a finding of their own in the report. If there are more, VMs with the same outcome share a
 * finding.
 */
const FINDINGS_MAX = 6

const guestsOn = (hosts: readonly SimHost[]): RunningGuest[] =>
  hosts.flatMap(({ hypervisor }) => hypervisor.runningGuests())
const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`
const nameOf = ({ vm: { plan } }: Case): string => `${plan.site}/${plan.name}`

/** Returns the interval between the VM's recovery points, or 0 if the VM has only a synchronous copy. */
function pointsApartMs(vm: SceneVm['plan']): number {
  const { remoteRpo, replicas = [], rpo } = ruleOf(vm) ?? {}
  return captureMsOf({ replicas, rpo: (rpo === '0' ? remoteRpo : rpo) ?? DEFAULT_RPO }) ?? 0
}

export class Rescue {
  readonly #scene: Scene
  readonly #notes: Notes
  readonly #lost: readonly SimHost[]
  readonly #cases: readonly Case[]
  readonly #cutMs: number
  #isOver = false

  /** Runs the simulation to the moment at which the power is to fail. */
  constructor(scene: Scene, notes: Notes, lost: readonly SimHost[]) {
    this.#scene = scene
    this.#notes = notes
    this.#lost = lost
    const vms = scene.vms.filter(({ id, plan }) => plan.protect && guestsOn(lost).some(({ vm }) => vm === id))
    const everyMs = Math.max(0, ...vms.map(({ plan }) => pointsApartMs(plan)))
    if (everyMs > 0) scene.run(Math.min(everyMs, PHASE_MS_MAX) * scene.world.random('phase of points')())
    if (everyMs > PHASE_MS_MAX)
      notes.finding(
        `The power failed within ${PHASE_MS_MAX / 1_000} s of a replica. They are ${everyMs / 1_000} s apart, so a VM can lose that much.`,
      )
    this.#cutMs = scene.world.nowMs
    this.#cases = guestsOn(lost).flatMap(({ count, host, vm: id }) => {
      const vm = vms.find((each) => each.id === id)
      const isArmed = scene.cluster.host(host).node?.context.pairs.host.markOf(id)?.state === 'armed'
      return vm === undefined ? [] : [{ vm, id, count, isArmed, command: '', why: '' }]
    })
  }

  /** Starts the operator's recovery commands and watches for the VMs to return. Call it once the power has failed. */
  begin(): void {
    const { cluster } = this.#scene
    const site = this.#lost[0]?.terms.site ?? ''
    if (this.#cases.length === 0) return
    const left = cluster.hostsOf(site).find((host) => !this.#lost.includes(host) && host.terms.memoryMiB > 0)
    if (left === undefined) this.#recoverSite(site)
    else for (const each of this.#cases) if (!each.isArmed) this.#failOver(each, left)
    this.#look()
  }

  /** Runs the simulation until every VM that can come back is running, and records the results. */
  finish(): void {
    const notes = this.#notes
    this.#scene.until(
      () => this.#cases.every(({ back, why }) => back !== undefined || why !== ''),
      RESCUE_MS_MAX,
    )
    this.#isOver = true
    const backs = this.#cases.flatMap(({ back }) => back ?? [])
    const isWhole = backs.length === this.#cases.length
    notes.time('protectedDownS', isWhole ? Math.max(0, ...backs.map(({ afterMs }) => afterMs)) : undefined)
    notes.time('protectedLostS', isWhole ? Math.max(0, ...backs.map(({ lostMs }) => lostMs)) : undefined)
    if (this.#cases.length === 0 && this.#scene.plan.vms.some(({ protect }) => protect))
      notes.finding('No protected VM ran there.')
    const groups =
      this.#cases.length > FINDINGS_MAX
        ? Map.groupBy(this.#cases, (each) => `${Boolean(each.back)} ${each.command.split(' ', 2).join(' ')}`)
        : Map.groupBy(this.#cases, nameOf)
    for (const [key, cases] of groups)
      notes.finding(this.#sentence(cases), `rescue ${key} ${Boolean(cases[0]?.back)}`)
  }

  #sentence(cases: readonly Case[]): string {
    const [{ back, command, why }] = cases as [Case]
    const names = several(cases.map(nameOf), FINDINGS_MAX)
    if (back === undefined)
      return `${names} cannot come back: ${why || `not within ${RESCUE_MS_MAX / 1_000} s`}.`
    const most = (of: 'afterMs' | 'lostMs'): number => Math.max(...cases.map((each) => each.back?.[of] ?? 0))
    const upTo = cases.length > 1 ? 'up to ' : ''
    const loss = most('lostMs') === 0 ? 'nothing lost' : `${upTo}${seconds(most('lostMs'))} of writes lost`
    const how =
      command === ''
        ? 'by itself'
        : `after godwit ${command}, typed as soon as it is accepted; add your own delay`
    return `${names}: with seed ${this.#scene.world.seed} down for ${upTo}${seconds(most('afterMs'))}, ${loss}. Back on ${back.host} ${how}.`
  }

  #look(): void {
    const { cluster, world } = this.#scene
    const waiting = this.#cases.filter(({ back }) => back === undefined)
    if (this.#isOver || waiting.length === 0) return
    for (const { count, host, vm } of guestsOn(cluster.hosts)) {
      const each = waiting.find(({ id }) => id === vm)
      if (each === undefined) continue
      each.back = {
        host,
        afterMs: world.nowMs - this.#cutMs,
        lostMs: Math.max(0, each.count - count) * COUNT_MS,
      }
      this.#notes.moment(`${nameOf(each)} runs on ${host}.`)
    }
    world.after(LOOK_MS, () => this.#look())
  }

  #later(type: () => void): void {
    this.#scene.world.after(TYPE_MS, () => void (this.#isOver || type()))
  }

  #failOver(each: Case, at: SimHost): void {
    const { cluster, forced } = this.#scene
    const again = (): void => this.#later(() => this.#failOver(each, at))
    cluster.ask<FailoverPlan>(at, 'vm.failover.plan', { name: each.id }, (plan) => {
      if (!plan.ok && ['NO_POINT', 'NO_HOST', 'FAILOVER_NO_MAJORITY'].includes(plan.failure.code))
        return void (each.why = describeFailure(plan.failure))
      if (!plan.ok || this.#isOver) return again()
      if (plan.value.mode === 'fork') return void (each.why = `${plan.value.why}, so only a fork could start`)
      forced.add(each.id)
      each.command = `vm failover ${each.vm.plan.name} --force`
      cluster.ask(
        at,
        'vm.failover',
        { name: each.id, force: true },
        (started) => void (started.ok || again()),
      )
    })
  }

  /** Recovers the lost site at the first other site that has replicas of its VMs. */
  #recoverSite(site: string): void {
    const { cluster, forced } = this.#scene
    const holderOf = ({ vm }: Case): string | undefined =>
      vm.plan.protect?.replicas.find((name) => name !== site)
    for (const each of this.#cases)
      if (holderOf(each) === undefined) each.why = 'it has no replica at another site'
    const to = this.#cases.map(holderOf).find((name) => name !== undefined)
    const at = to === undefined ? undefined : cluster.hostsOf(to)[0]
    if (at === undefined) return
    // A witness that is left would answer for the site, so the operator switches it off.
    for (const host of cluster.hostsOf(site)) if (host.running) this.#scene.switchOff(host)
    let flags = '--force'
    const type = (): void => {
      if (at.node?.ready() !== true) return this.#later(type)
      for (const each of this.#cases) forced.add(each.id)
      cluster.ask(at, 'site.recover', { name: site, to, force: true, drill: false }, answered)
    }
    const answered = (outcome: Outcome<{ job: string }>): void => {
      if (outcome.ok) {
        for (const each of this.#cases) each.command = `site recover ${site} --to ${to} ${flags}`
        return this.#awaitJob(at, outcome.value.job)
      }
      if (outcome.failure.code !== 'MESH_LOST' || this.#isOver) return this.#later(type)
      cluster.ask(at, 'site.recover.mesh', { name: site, to }, (recovered: Outcome<{ on: string }>) => {
        if (recovered.ok && recovered.value.on !== '') {
          flags = '--force --recover-mesh'
          this.#notes.moment(`The mesh's group is recovered on ${recovered.value.on}.`)
        }
        this.#later(type)
      })
    }
    this.#later(type)
  }

  #awaitJob(at: SimHost, id: string): void {
    const job = at.node?.context.jobs.get(id)
    if (job === undefined || job.state === 'running') return this.#later(() => this.#awaitJob(at, id))
    for (const each of this.#cases)
      if (each.back === undefined) each.why ||= job.result[`${each.vm.plan.name}.detail`] ?? job.error
  }
}
