/**
 * Checks that the standby of a VM that is armed for automatic takeover can really start it. After such a takeover a
 * guest must run, unless another fault or command has interfered.
 */
import type { SimHost } from '../../host.ts'
import type { Flag, Orders } from '../orders.ts'
import type { Shops, Vm } from '../shops.ts'

/** A host needs this long to learn that its standby can no longer start the VM. */
const NOTICE_MS = 7_000
const START_MS = 15_000

export class Takeovers {
  readonly #shops: Shops
  readonly #orders: Orders
  readonly #flag: Flag
  /** For each VM, the host on which it last ran while armed for automatic failover, and when. */
  readonly #armed = new Map<string, { readonly host: SimHost; readonly atMs: number; takenMs?: number }>()
  readonly #startedMs = new WeakMap<object, number>()

  constructor(shops: Shops, orders: Orders, flag: Flag) {
    this.#shops = shops
    this.#orders = orders
    this.#flag = flag
  }

  /**
   * Flags VMs with automatic failover that have not started in time after a takeover by their standby.
   * @param isCalm Returns whether `host` has had no fault since `sinceMs`.
   */
  look(isCalm: (host: SimHost, sinceMs: number) => boolean): void {
    const shops = this.#shops
    const { nowMs } = shops.world
    for (const { host, life, vm } of shops.guests()) {
      if (!this.#startedMs.has(life)) this.#startedMs.set(life, nowMs)
      if (shops.away.has(host)) continue
      if (shops.vms().get(vm)?.record.pair?.state === 'armed') this.#armed.set(vm, { host, atMs: nowMs })
      else this.#armed.delete(vm)
    }
    for (const [id, armed] of this.#armed) {
      const vm = shops.vms().get(id)
      if (vm?.record.origin?.takeover?.how !== 'lease' || vm.host === armed.host) continue
      armed.takenMs ??= nowMs
      if (nowMs < armed.takenMs + START_MS) continue
      this.#armed.delete(id)
      const sinceMs = armed.atMs - NOTICE_MS
      if (isCalm(vm.host, sinceMs) && !this.#isExcused(vm, sinceMs))
        this.#flag(
          'armed in vain',
          vm.address,
          `${vm.host.terms.name} does not start it: ${vm.host.node?.context.vms.view(id)?.why}`,
        )
    }
  }

  #isExcused({ host, id, record, spec }: Vm, sinceMs: number): boolean {
    if (record.wanted === 'stopped' || spec.dependsOn.length > 0) return true
    if (this.#orders.about(id, sinceMs).some(({ endedMs }) => endedMs >= sinceMs)) return true
    const newcomers = this.#shops
      .guests()
      .filter((guest) => guest.host === host && (this.#startedMs.get(guest.life) ?? 0) >= sinceMs)
    // A guest that has recently started on this host may have taken the VM's forwarded port.
    return newcomers.some((guest) => guest.spec.nics.some(({ forwards }) => forwards !== undefined))
  }
}
