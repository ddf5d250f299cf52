/** Checks the guests on the simulated hosts: one owner after every event, counters twice a second. */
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
  /** Those whose guest was seen. Only a restore, or a takeover by force, may take a count back. */
  readonly #restores = new Set<string>()
  #nextCountMs = 0

  /** @param isForced See OneOwner. @param isAnew Whether the guest of a VM may start again from 0. */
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

  /** @throws Violation */
  check(): void {
    this.#owner.check()
    const { nowMs } = this.#cluster.world
    if (nowMs < this.#nextCountMs) return
    this.#nextCountMs = nowMs + COUNT_MS
    this.count()
  }

  /** @throws Violation */
  count(): void {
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

  /** The next count of the VM may be lower. */
  forget(vm: string): void {
    this.#counting.forget(vm)
  }

  /** At the end each VM that should run runs on the recorded host. @throws Violation */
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
