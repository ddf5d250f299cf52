/** Watches the guests of this host that have `health` or a watchdog, by the rules of rules.ts. It needs no other peer. */
import type { Clock } from '../../../../protocols/clock.ts'
import type { HealthMark } from '../../../../protocols/health.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import { UNPROTECTED_WHY_MAX } from '../../../../protocols/limits.ts'
import type { Done } from '../../../../protocols/outcome.ts'
import { shortened } from '../../../base/text.ts'
import { healthNote } from '../../../../storage/health-records.ts'
import { key } from '../../../../storage/keyspace.ts'
import type { Grant } from '../../../../storage/records.ts'
import type { Op, Store } from '../../../../storage/store.ts'
import { Tasks } from '../../../base/tasks.ts'
import type { GuestPort } from '../../../drivers/guest-port.ts'
import type { Events } from '../../../base/events/event-log.ts'
import { tryChecks } from '../../../drivers/guest-access/checks.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import { nameOfCheck } from '../../../vm/check-text.ts'
import { type HealthRule, healthRuleOf, whyUnreachable } from '../../../vm/health.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import {
  type Effect,
  type Event,
  type Kept,
  markOf,
  newWatch,
  type Sight,
  step,
  type Watch,
} from './rules.ts'

type Ports = {
  readonly clock: Clock
  readonly store: Pick<Store, 'recovered' | 'write'>
  readonly events: Events
  readonly guests: GuestPort
  readonly vms: Vms
  /** Returns whether the VM is being moved or captured, or waits for its synchronous copy. */
  isHeldUp(vm: VmId): boolean
  changed(): void
}

/**
 * The state of one guest's health monitoring. `text` is its health rule as JSON, by which a change of the rule is
 * detected.
 */
type Watched = { readonly watch: Watch; readonly text: string }

/** The interval of the health monitor's timer, which is also the shortest possible interval of health checks. */
const TICK_MS = 1_000

export class HealthWatcher {
  readonly #ports: Ports
  readonly #tasks: Tasks
  readonly #watched = new Map<VmId, Watched>()
  /** The in-memory copy of the health records in the store. */
  readonly #kept = new Map<VmId, Kept>()

  constructor(ports: Ports) {
    this.#ports = ports
    this.#tasks = new Tasks(ports.clock)
    for (const [, value] of ports.store.recovered(key('health'))) {
      const { vm, ...kept } = healthNote.decode(value)
      this.#kept.set(vm, kept)
    }
  }

  stop(): void {
    this.#tasks.stop()
  }

  /**
   * Starts the timer of the health checks if needed, after a guest or a grant has changed. A host without watched VMs
   * runs no timer.
   */
  update(): void {
    if (this.#tasks.isStopped) return
    if (this.#watched.size + this.#kept.size === 0 && !this.#ports.vms.grants().some(isWatched)) return
    this.#tasks.soon('tick', TICK_MS, () => {
      this.#tick()
      this.update()
    })
  }

  /** Returns a VM's health for operators. Returns `undefined` if no guest runs, unless the guest is being restarted. */
  markOf(vm: VmId): HealthMark | undefined {
    const { vms } = this.#ports
    const grant = vms.grantOf(vm)
    const machine = vms.machineOf(vm)
    const watched = this.#watched.get(vm)
    if (grant === undefined || grant.wanted === 'stopped') return undefined
    const isCurrent = watched?.watch.guest === (machine?.pid ?? 0) && watched.text === textOf(grant)
    if (watched?.watch.phase === 'ending' && (isCurrent || machine === undefined))
      return markOf(watched.watch)
    if (machine?.paused === 'watchdog' && isCurrent) return markOf(watched.watch)
    if (machine?.state !== 'running' || this.#ruleOf(grant).checks.length === 0) return undefined
    return markOf(isCurrent ? watched.watch : newWatch(machine.pid ?? 0, this.#kept.get(vm), 0))
  }

  /**
   * Forgets a guest's health state, as after an operator has reset the guest. The guest gets its start period and all
   * its restarts again.
   */
  forget(vm: VmId): void {
    this.#watched.delete(vm)
    this.#keep(vm, undefined)
  }

  #tick(): void {
    const { vms } = this.#ports
    if (!vms.isStarted) return
    const grants = vms.grants().filter((grant) => isWatched(grant) || this.#hasWatchdog(grant.vm))
    const wanted = new Set(grants.flatMap(({ vm, wanted }) => (wanted === 'running' ? [vm] : [])))
    for (const vm of [...this.#watched.keys(), ...this.#kept.keys()]) if (!wanted.has(vm)) this.forget(vm)
    for (const vm of wanted) this.#feed(vm, { kind: 'tick' })
  }

  /**
   * Feeds an event to the state machine that watches a VM's health.
   * @param of The instance of the state machine that the event belongs to. The event is dropped if that instance has
   * been replaced.
   */
  #feed(vm: VmId, event: Event, of?: Watch): void {
    const { clock, vms } = this.#ports
    const grant = vms.grantOf(vm)
    const sight = this.#sightOf(vm)
    if (grant === undefined || sight === undefined) return
    const watch = this.#watchOf(grant, sight)
    if (of !== undefined && of !== watch) return
    const rule = this.#ruleOf(grant)
    const before = JSON.stringify(markOf(watch))
    for (const effect of step(watch, event, sight, rule, clock.nowMs()))
      this.#perform(effect, grant, rule, watch)
    const { guest, phase, restarts } = watch
    this.#keep(vm, restarts === 0 ? undefined : { guest, restarts, phase })
    if (JSON.stringify(markOf(watch)) !== before) this.#ports.changed()
  }

  #sightOf(vm: VmId): Sight | undefined {
    const { vms } = this.#ports
    const machine = vms.machineOf(vm)
    if (machine === undefined) return undefined
    const isStopping = vms.view(vm)?.state === 'stopping'
    const rest = machine.paused === 'watchdog' ? 'fired' : machine.state === 'running' ? 'running' : 'paused'
    return {
      guest: machine.pid ?? 0,
      state: isStopping ? 'stopping' : rest,
      isHeldUp:
        this.#ports.isHeldUp(vm) ||
        vms.power.isHostEnding ||
        vms.grantOf(vm)?.wanted !== 'running' ||
        (!isStopping && !vms.isAsGranted(vm)),
    }
  }

  #watchOf(grant: Grant, { guest }: Sight): Watch {
    const known = this.#watched.get(grant.vm)
    const text = textOf(grant)
    const isSameRule = known === undefined || known.text === text
    // A restart of an unhealthy guest that has begun continues even if the VM's health rule has changed.
    if (known?.watch.guest === guest && (isSameRule || known.watch.phase === 'ending')) return known.watch
    const before = isSameRule ? this.#kept.get(grant.vm) : undefined
    const watch = newWatch(guest, before, this.#ports.clock.nowMs())
    this.#watched.set(grant.vm, { watch, text })
    return watch
  }

  /** Returns a VM's health rule, without the checks of ports that the guest gets only at its next start. */
  #ruleOf(grant: Grant): HealthRule {
    const { health, readyWhen, stack } = specOf(grant)
    const rule = { ...healthRuleOf(health), isAwaited: readyWhen === 'healthy' || stack !== undefined }
    const { nics } = this.#startedSpec(grant)
    return { ...rule, checks: rule.checks.filter((check) => whyUnreachable(check, nics) === undefined) }
  }

  #startedSpec({ spec, vm }: Grant) {
    return specOf({ spec: this.#ports.vms.startedSpec(vm) ?? spec })
  }

  /**
   * Returns whether the running guest has a watchdog. It keeps the device until its next start, even if the spec has
   * dropped it.
   */
  #hasWatchdog(vm: VmId): boolean {
    const spec = this.#ports.vms.startedSpec(vm)
    return spec !== undefined && specOf({ spec }).watchdog === true
  }

  #perform(effect: Effect, grant: Grant, rule: HealthRule, watch: Watch): void {
    const { events, vms } = this.#ports
    const { name, vm } = grant
    const { restarts } = watch
    switch (effect.kind) {
      case 'try':
        return this.#try(grant, rule, watch)
      case 'shut-down':
      case 'kill': {
        const ended: Done<void> = (outcome) => {
          if (!outcome.ok && outcome.failure.code === 'BUSY' && watch.phase === 'ending')
            this.#feed(vm, { kind: 'refused' }, watch)
        }
        return vms.power.restart(vm, effect.kind === 'kill', this.#tasks.guard(ended))
      }
      case 'healthy':
        return events.record('vm-healthy', { vm, name })
      case 'unhealthy':
        return events.record('vm-unhealthy', { vm, name, why: effect.why })
      case 'restarted':
        if (watch.phase === 'ending')
          events.record('vm-health-restart', { vm, name, why: effect.why, restarts })
        return
      case 'given-up':
        return events.record('vm-given-up', { vm, name, why: effect.why, restarts })
    }
  }

  #try(grant: Grant, { checks, timeoutMs }: HealthRule, watch: Watch): void {
    const { name, vm } = grant
    const written = specOf(grant).health?.checks ?? []
    const tried = (results: string[]): void => {
      const at = results.findIndex((why) => why !== '')
      const check = checks[at]
      const why = check === undefined ? '' : `${nameOfCheck(check, written.indexOf(check))}: ${results[at]}`
      this.#feed(vm, { kind: 'tried', why: shortened(why, UNPROTECTED_WHY_MAX) }, watch)
    }
    const guest = { id: vm, name, spec: this.#startedSpec(grant) }
    tryChecks(this.#ports, guest, checks, this.#tasks.guard(tried), timeoutMs)
  }

  /**
   * Stores a guest's count of restarts. A failed write is ignored and loses only the count, so that a full disk blocks
   * no restart.
   */
  #keep(vm: VmId, kept: Kept | undefined): void {
    if (JSON.stringify(kept) === JSON.stringify(this.#kept.get(vm))) return
    if (kept === undefined) this.#kept.delete(vm)
    else this.#kept.set(vm, kept)
    const at = key('health', vm)
    const op: Op = kept
      ? { kind: 'put', key: at, value: healthNote.encode({ vm, ...kept }) }
      : { kind: 'del', key: at }
    this.#ports.store.write([op], true, () => {})
  }
}

function isWatched(grant: Grant): boolean {
  const { health, watchdog } = specOf(grant)
  return health !== undefined || watchdog === true
}

const textOf = (grant: Grant): string => JSON.stringify(specOf(grant).health ?? {})
