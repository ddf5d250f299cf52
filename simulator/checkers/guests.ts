/**
 * Checks the guests on the simulated hosts. After every event it checks that no VM runs twice, and twice a second that
 * no counter has gone back.
 */
import type { Cluster } from '../cluster.ts'
import type { RunningGuest } from '../hypervisor.ts'
import { Violation } from '../scenario.ts'
import { GuestCounters } from './guest-counters.ts'
import { OneOwner } from './one-owner.ts'

const COUNT_MS = 500

/** VMs by name, as the logs of their sites record them. */
type Agreed = ReadonlyMap<string, { readonly id: string; readonly host: string; readonly wanted: string }>

export class Guests {
  readonly #cluster: Cluster
  readonly #owner: OneOwner
  readonly #counting = new GuestCounters()
  readonly #isAnew: (vm: string) => boolean
  /**
   * The restores and takeovers whose guest has already been seen. Only a restore or a forced takeover may lower the
   * counter that a simulated guest keeps incrementing.
   */
  readonly #restores = new Set<string>()
  readonly #restoresWhileOff = new Set<string>()
  #nextCountMs = 0

  /**
   * @param isForced Whether an operator has forced a VM to run, so that it may run twice.
   * @param isAnew Whether the guest of a VM may start counting again from 0.
   */
  constructor(
    cluster: Cluster,
    isForced: (vm: string) => boolean = () => false,
    isAnew: (vm: string) => boolean = () => false,
  ) {
    this.#cluster = cluster
    this.#isAnew = (vm) => isForced(vm) || isAnew(vm)
    this.#owner = new OneOwner(
      () => this.running(),
      () => cluster.world.changes,
      isForced,
    )
  }

  running(): RunningGuest[] {
    return this.#cluster.hosts.flatMap(({ hypervisor }) => hypervisor.runningGuests())
  }

  /**
   * Checks that no VM runs twice, and checks the counters if that is due.
   * @throws Violation
   */
  check(): void {
    this.#owner.check()
    const { nowMs } = this.#cluster.world
    if (nowMs < this.#nextCountMs) return
    this.#nextCountMs = nowMs + COUNT_MS
    this.count()
  }

  /**
   * Checks that no guest's counter has gone back, except after a restore or a forced takeover.
   * @throws Violation
   */
  count(): void {
    this.#noteRestoresWhileOff()
    for (const { host, vm } of this.running()) {
      const { disks, node, pairing } = this.#cluster.host(host)
      const origin = disks.originOf(vm)
      if (origin === undefined || this.#restores.has(origin)) continue
      this.#restores.add(origin)
      const isForced = node?.context.vms.grantOf(vm)?.origin?.takeover?.how === 'copy'
      if (isForced || !pairing.promoted.has(origin)) this.forget(vm)
    }
    this.#counting.check(this.running().filter(({ vm }) => !this.#isAnew(vm)))
  }

  /** A VM that is restored while it is off may move before it runs, and its disks then show no trace of the restore. */
  #noteRestoresWhileOff(): void {
    for (const { disks, node, pairing } of this.#cluster.hosts)
      for (const { vm, wanted } of node?.context.vms.grants() ?? []) {
        const origin = wanted === 'stopped' ? disks.originOf(vm) : undefined
        if (origin === undefined || this.#restores.has(origin) || pairing.promoted.has(origin)) continue
        if (!this.#restoresWhileOff.has(origin)) this.forget(vm)
        this.#restoresWhileOff.add(origin)
      }
  }

  /** Allows the next value of the guest's counter to be lower than its last value. */
  forget(vm: string): void {
    this.#counting.forget(vm)
  }

  /**
   * Checks at the end of a run that each VM which should run does so on its recorded host, and that no stopped VM runs.
   * @throws Violation
   */
  runAsAgreed(agreed: Agreed): void {
    const runs = new Map(this.running().map((guest) => [guest.vm, guest]))
    for (const [name, vm] of agreed) {
      const guest = runs.get(vm.id)
      if (vm.wanted === 'running' && guest?.host !== vm.host) {
        const why = this.#cluster.host(vm.host).node?.context.vms.view(vm.id)?.why ?? ''
        throw new Violation(
          'wanted runs',
          `${name} is placed on ${vm.host} and ${guest === undefined ? 'does not run' : `runs on ${guest.host}`}: ${why}`,
        )
      }
      if (vm.wanted === 'stopped' && guest !== undefined)
        throw new Violation('wanted stopped', `${name} runs on ${guest.host}`)
    }
  }
}
