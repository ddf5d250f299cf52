/**
 * Checks that a command changes only the properties that it names, and that a value it has set stays until another
 * command changes it.
 */
import { generationOf, isUnheard } from '../../../node/state/recovery.ts'
import { type Aspects, aspectsOf } from '../aspects.ts'
import type { Flag, Order, Orders } from '../orders.ts'
import type { Shops, Vm } from '../shops.ts'
import { noteBootBesideTwin } from './twins.ts'

/**
 * The properties of a VM that an automatic takeover may change without a command. Disks are among them, because a
 * takeover drops a pending disk change whose image only the lost host has.
 */
const BY_TAKEOVER = /^(host|disks|volume )/

/** The properties of a fleet's VM that a failover takes from the recovery point. */
const HARDWARE = /^(cpus|memoryMiB|nics|pool)$/

/** The time that hosts get to report their records once all of them follow the same generation of a recovered log. */
const REPORTS_MS = 20_000

export class Changes {
  readonly #shops: Shops
  readonly #orders: Orders
  readonly #flag: Flag
  readonly #last = new Map<string, { readonly vm: Vm; readonly aspects: Aspects }>()
  /** The values that each VM's last failover has replaced, by VM and property, until that property changes again. */
  readonly #beforeFailover = new Map<string, string>()
  readonly #takenOver = new Set<string>()
  /** The time at which each VM's wanted power state last changed in its site's log. */
  readonly #wantedMs = new Map<string, number>()
  /** Moves whose source has accepted a start or stop while it tried to cancel them. */
  readonly #overtaken = new Set<string>()
  /**
   * For each site, the time until which its recovered log may lose commands or learn them late. Until then only
   * applied.ts checks the site's VMs.
   */
  readonly #recoveringUntilMs = new Map<string, number>()
  #lookedMs = 0

  constructor(shops: Shops, orders: Orders, flag: Flag) {
    this.#shops = shops
    this.#orders = orders
    this.#flag = flag
  }

  look(): void {
    const vms = this.#shops.vms()
    for (const site of this.#shops.recovered)
      if (this.#isRecovering(site)) this.#recoveringUntilMs.set(site, this.#shops.world.nowMs + REPORTS_MS)
    for (const vm of vms.values()) {
      const before = this.#last.get(vm.id)
      if (before?.vm === vm) continue
      const aspects = aspectsOf(vm)
      this.#last.set(vm.id, { vm, aspects })
      if (before?.vm.record.wanted !== vm.record.wanted) this.#noteWanted(vm)
      if (before === undefined || this.#isExempt(before.vm)) continue
      const hasFailedOver = before.vm.host !== vm.host && before.vm.record.origin?.id !== vm.record.origin?.id
      for (const key of Object.keys({ ...before.aspects, ...aspects })) {
        const from = before.aspects[key] ?? ''
        const to = aspects[key] ?? ''
        if (from === to) continue
        if (!this.#isAllowed(before.vm, vm, key, to))
          this.#flag('unasked change', vm.address, `${key} went from "${from}" to "${to}"`)
        if (hasFailedOver) this.#beforeFailover.set(`${vm.id} ${key}`, from)
        else this.#beforeFailover.delete(`${vm.id} ${key}`)
      }
    }
    this.#lookedMs = this.#shops.world.nowMs
  }

  /** Checks, once the mesh has settled, that each VM is as the last successful command has left it. */
  end(): void {
    for (const [id, { aspects, vm }] of this.#last) {
      if (this.#isExempt(vm) || this.#shops.stateOf(vm.site) === undefined) continue
      const isThere = this.#shops.vms().has(id)
      if (!isThere && !this.#shops.recovered.has(vm.site) && !this.#orders.mayDestroy(id, 'disk 0'))
        this.#flag('unasked change', vm.address, 'it is in no log')
      for (const order of isThere ? this.#orders.about(id) : []) this.#checkSet(order, vm, aspects)
    }
  }

  succeeded(order: Order): void {
    // Starts and stops are not checked yet, because a host performs them without a majority and the log learns of them
    // later.
    if (order.sets?.['wanted'] !== undefined) return
    for (const [id, { site }] of order.vms) {
      const vm = this.#shops.vms().get(id)
      // Two cases are skipped here. A site that is cut off may still have the record of a VM that was recovered and
      // deleted elsewhere. A witness that leads answers before the site's own hosts have applied the entry, so `end`
      // checks that command later.
      const isLed = this.#shops.up(site).some(({ node }) => node?.context.agreement.site.role === 'leader')
      if (vm?.site === site && isLed && !this.#isExempt(vm)) this.#checkSet(order, vm, aspectsOf(vm))
    }
  }

  #noteWanted({ host, id, record }: Vm): void {
    this.#wantedMs.set(id, this.#shops.world.nowMs)
    // A booting host may take a start back before the guest runs, or while the twin is being restarted.
    const wanted = [...this.#shops.vms().values()].flatMap((vm) =>
      vm.record.wanted === 'running' ? vm.id : [],
    )
    if (record.wanted === 'stopped') noteBootBesideTwin(this.#shops, host, id, wanted)
    const move = host.node?.context.moves.cancelling(id)
    if (move !== undefined) this.#overtaken.add(move)
  }

  #checkSet(order: Order, vm: Vm, aspects: Aspects): void {
    if (order.end !== 'done' || order.isLasting === true || order.vms.size > 1) return
    // A recovery of the site's log may lose the command's change, and the VM may leave that site afterwards. So the
    // site at the time of the command decides.
    if (order.typedMs < (this.#recoveringUntilMs.get(order.vms.get(vm.id)?.site ?? '') ?? 0)) return
    const others = this.#orders.about(vm.id, order.typedMs).filter((other) => other !== order)
    for (const [key, value] of Object.entries(order.sets ?? {})) {
      if (this.#takenOver.has(vm.id) && BY_TAKEOVER.test(key)) continue
      if (key === 'wanted' && this.#isOverruled(order, vm, others)) continue
      if (key === 'wanted' && (this.#shops.bootedBesideTwin.get(vm.id) ?? 0) > order.typedMs) continue
      const found = aspects[key] ?? ''
      if (found !== value && !others.some((other) => allows(other, key, found)))
        this.#flag('false success', vm.address, `${key} is "${found}" after ${order.text}`)
    }
  }

  /**
   * Returns whether a takeover or restore may have overridden a start or stop that a host accepted without a majority
   * and had not yet reported.
   */
  #isOverruled({ typedMs }: Order, { id }: Vm, others: readonly Order[]): boolean {
    return (this.#wantedMs.get(id) ?? 0) < typedMs && others.some(({ goesBack }) => goesBack === true)
  }

  #isAllowed(before: Vm, vm: Vm, key: string, value: string): boolean {
    if (before.host !== vm.host && vm.record.origin?.takeover?.how === 'lease') {
      this.#takenOver.add(vm.id)
      if (BY_TAKEOVER.test(key)) return true
    }
    // A fleet updates a VM again whose failover has brought back older hardware.
    if (vm.isOfFleet && HARDWARE.test(key) && this.#beforeFailover.get(`${vm.id} ${key}`) === value)
      return true
    // A VM that has stayed off after a reboot, for lack of `autostart`, arrives from a move as stopped.
    if (
      key === 'wanted' &&
      value === 'stopped' &&
      !vm.spec.autostart &&
      this.#orders.about(vm.id).some((order) => allows(order, 'host', ''))
    )
      return true
    // A host that has just booted stops its VM again if a twin of that VM runs.
    if (key === 'wanted' && value === 'stopped' && this.#shops.bootedBesideTwin.has(vm.id)) return true
    // If a start or stop comes after a move has committed (its `take` entry), the VM arrives in the power state that
    // the source offered, and the command is forwarded to it. `end` checks that the command took effect.
    if (key === 'wanted' && before.site !== vm.site && this.#overtaken.has(before.record.move?.m ?? ''))
      return true
    // The log may learn much later of a start, a stop, or an arrival from another site.
    const isLate = key === 'wanted' || before.site !== vm.site
    return this.#orders.about(vm.id, isLate ? 0 : this.#lookedMs).some((order) => allows(order, key, value))
  }

  #isExempt({ site, spec }: Vm): boolean {
    return this.#shops.world.nowMs < (this.#recoveringUntilMs.get(site) ?? 0) || isDrill(spec)
  }

  #isRecovering(site: string): boolean {
    const state = this.#shops.stateOf(site) ?? {}
    return this.#shops.cluster
      .hostsOf(site)
      .some(
        ({ node, terms }) =>
          node?.context.agreement.site.generation !== generationOf(state) || isUnheard(state, terms.id),
      )
  }
}

/** Returns whether a VM is the temporary VM that a restore drill creates and deletes again. */
export const isDrill = ({ name }: { readonly name: string }): boolean => name.includes('drill')

export const allows = ({ sets, touches }: Order, key: string, value: string): boolean =>
  sets?.[key] === value || touches?.test(key) === true
