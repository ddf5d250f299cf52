/** A command changes nothing but what it names, and what it has set stays until another command changes it. */
import { type Aspects, aspectsOf } from '../aspects.ts'
import type { Flag, Order, Orders } from '../orders.ts'
import type { Shops, Vm } from '../shops.ts'

/** A takeover by lease needs no command. It drops a waiting change of disks whose image only the lost host has. */
const BY_TAKEOVER = /^(host|disks|volume )/

export class Changes {
  readonly #shops: Shops
  readonly #orders: Orders
  readonly #flag: Flag
  readonly #last = new Map<string, { readonly vm: Vm; readonly aspects: Aspects }>()
  readonly #takenOver = new Set<string>()
  /** By VM, when its log last changed what is wanted of it. */
  readonly #wantedMs = new Map<string, number>()
  /** Moves whose source has accepted a start or stop while it tried to cancel them. */
  readonly #overtaken = new Set<string>()
  #lookedMs = 0

  constructor(shops: Shops, orders: Orders, flag: Flag) {
    this.#shops = shops
    this.#orders = orders
    this.#flag = flag
  }

  look(): void {
    for (const vm of this.#shops.vms().values()) {
      const before = this.#last.get(vm.id)
      if (before?.vm === vm) continue
      const aspects = aspectsOf(vm)
      this.#last.set(vm.id, { vm, aspects })
      if (before?.vm.record.wanted !== vm.record.wanted) this.#noteWanted(vm)
      if (before === undefined || this.#isExempt(before.vm)) continue
      for (const key of Object.keys({ ...before.aspects, ...aspects })) {
        const [from = '', to = ''] = [before.aspects[key], aspects[key]]
        if (from !== to && !this.#isAllowed(before.vm, vm, key, to))
          this.#flag('unasked change', vm.address, `${key} went from "${from}" to "${to}"`)
      }
    }
    this.#lookedMs = this.#shops.world.nowMs
  }

  /** Once all is calm, each VM is as the last command that has succeeded has left it. */
  end(): void {
    for (const [id, { aspects, vm }] of this.#last) {
      if (this.#isExempt(vm) || this.#shops.stateOf(vm.site) === undefined) continue
      const isThere = this.#shops.vms().has(id)
      if (!isThere && !this.#orders.mayDestroy(id, 'disk 0'))
        this.#flag('unasked change', vm.address, 'it is in no log')
      for (const order of isThere ? this.#orders.about(id) : []) this.#checkSet(order, vm, aspects)
    }
  }

  succeeded(order: Order): void {
    // A host starts and stops its VMs without a majority, and the log learns of that later.
    if (order.sets?.['wanted'] !== undefined) return
    for (const [id, { site }] of order.vms) {
      const vm = this.#shops.vms().get(id)
      // A site that is cut off may still have the record of a VM that was recovered elsewhere, and deleted there.
      // A witness that leads answers before the site's own hosts have applied the entry. `end` checks it then.
      const isLed = this.#shops.up(site).some(({ node }) => node?.context.agreement.site.role === 'leader')
      if (vm?.site === site && isLed && !this.#isExempt(vm)) this.#checkSet(order, vm, aspectsOf(vm))
    }
  }

  #noteWanted({ host, id }: Vm): void {
    this.#wantedMs.set(id, this.#shops.world.nowMs)
    const move = host.node?.context.moves.cancelling(id)
    if (move !== undefined) this.#overtaken.add(move)
  }

  #checkSet(order: Order, vm: Vm, aspects: Aspects): void {
    if (order.end !== 'done' || order.isLasting === true || order.vms.size > 1) return
    // A recovery of the log may lose what was set, and the VM may leave that site afterwards.
    if (this.#shops.recovered.has(order.vms.get(vm.id)?.site ?? '')) return
    const others = this.#orders.about(vm.id, order.typedMs).filter((other) => other !== order)
    for (const [key, value] of Object.entries(order.sets ?? {})) {
      if (this.#takenOver.has(vm.id) && BY_TAKEOVER.test(key)) continue
      if (key === 'wanted' && this.#isOverruled(order, vm, others)) continue
      const found = aspects[key] ?? ''
      if (found !== value && !others.some((other) => allows(other, key, found)))
        this.#flag('false success', vm.address, `${key} is "${found}" after ${order.text}`)
    }
  }

  /** A takeover or a restore beats a start or stop that a host has accepted without a majority, and has not reported yet. */
  #isOverruled({ typedMs }: Order, { id }: Vm, others: readonly Order[]): boolean {
    return (this.#wantedMs.get(id) ?? 0) < typedMs && others.some(({ goesBack }) => goesBack === true)
  }

  #isAllowed(before: Vm, vm: Vm, key: string, value: string): boolean {
    if (before.host !== vm.host && vm.record.origin?.takeover?.how === 'lease') {
      this.#takenOver.add(vm.id)
      if (BY_TAKEOVER.test(key)) return true
    }
    // A VM that has stayed off after a reboot, for lack of `autostart`, arrives from a move as stopped.
    if (
      key === 'wanted' &&
      value === 'stopped' &&
      !vm.spec.autostart &&
      this.#orders.about(vm.id).some((order) => allows(order, 'host', ''))
    )
      return true
    // A start or stop after the take follows the VM, which arrives as it was offered. `end` checks that the command has followed.
    if (key === 'wanted' && before.site !== vm.site && this.#overtaken.has(before.record.move?.m ?? ''))
      return true
    // The log may learn much later of a start, a stop, or an arrival from another site.
    const isLate = key === 'wanted' || before.site !== vm.site
    return this.#orders.about(vm.id, isLate ? 0 : this.#lookedMs).some((order) => allows(order, key, value))
  }

  #isExempt({ site, spec }: Vm): boolean {
    return this.#shops.recovered.has(site) || isDrill(spec)
  }
}

/** A drill creates its own VM, and deletes it again. */
export const isDrill = ({ name }: { readonly name: string }): boolean => name.includes('drill')

const allows = ({ sets, touches }: Order, key: string, value: string): boolean =>
  sets?.[key] === value || touches?.test(key) === true
