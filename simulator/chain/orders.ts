/**
 * Records the commands that were typed, the VMs that each has named, and its outcome. The checkers look up here which
 * changes were allowed.
 */
import { isMethod, OPERATIONS } from '../../node/rpc/operations.ts'
import type { SimHost } from '../host.ts'
import type { Exchange } from '../terminals.ts'
import { meaningOf } from './meanings.ts'
import { type Line, printLine } from './script.ts'
import { OFFICE, type Shops, type Vm } from './shops.ts'
import { isSameMachine } from '../../node/vm/twins.ts'

export type Order = ReturnType<typeof meaningOf> & {
  readonly text: string
  readonly at: SimHost
  readonly typedMs: number
  /** The VMs that the command has referred to at any time while it ran, each in its state at that time. */
  readonly vms: Map<string, Vm>
  /** The command's outcome. `unknown` means that it may have taken effect, or may still do so. */
  end: 'none' | 'done' | 'refused' | 'unknown'
  endedMs: number
}

/** The function with which a checker reports a violation. `subject` is the address of a VM, or the name of a host. */
export type Flag = (rule: string, subject: string, what: string) => void

/** Exit statuses that say that nothing was done: invalid, denied, not found. */
const REFUSALS = new Set([2, 3, 8])

/**
 * The failure codes which mean that nothing was done. Their exit status does not show this, because a change with an
 * unknown outcome has the same status.
 */
const REFUSING_CODES =
  /^(FAILOVER_NO_MAJORITY|HOST_ALIVE|HOST_SILENT|SITE_ALIVE|SITE_JUST_SILENT|TWIN_RUNS|VM_LOCKED|VM_UNKNOWN|VOLUME_REFUSED|VOLUME_STRANDED|NAME_TAKEN)$/

/**
 * Matches the commands in which a bare name means only a VM of the site where they are typed. What such a command does to
 * a namesake is explained by no command, so the checkers flag it.
 */
export const OWN_SITE_ONLY =
  /^vm (delete|undelete|purge|stop|restart|reset|restore|protect|snapshot (delete|restore)|replica delete)\b/

/** The time from the commit of an automatic takeover until the new site's log has the VM. */
const TAKEOVER_MS = 10_000

function mayHaveChanged({ method, outcome, params }: Exchange): boolean {
  if (!isMethod(method) || !OPERATIONS[method].changes || method === 'backup.open') return false
  if ((params as { dryRun?: boolean }).dryRun === true) return false
  return outcome.ok || !REFUSING_CODES.test(outcome.failure.code)
}

export class Orders {
  readonly all: Order[] = []
  readonly #shops: Shops
  /** Every VM under every address (`site/name`) that it has had. */
  readonly #known = new Map<string, Vm>()
  /** The VMs for which an operator has asked for `failover: site`, and the ids of their automatic takeovers. */
  readonly #mayTakeOver = new Set<string>()
  readonly #takeovers = new Set<string>()
  /** The VMs that an operator has failed over by force, which takes them to another site if theirs is silent. */
  readonly #mayLeave = new Set<string>()
  #seen: ReadonlyMap<string, Vm> | undefined

  constructor(shops: Shops) {
    this.#shops = shops
  }

  begin(at: SimHost, line: Line): Order {
    const times = { typedMs: this.#shops.world.nowMs, endedMs: Infinity }
    const order: Order = {
      ...meaningOf(line.words, line.stdin),
      ...times,
      text: printLine({ words: line.words }),
      at,
      vms: new Map(),
      end: 'none',
    }
    if (order.command === 'site grant' && at.terms.site === OFFICE)
      this.#shops.grants.add(`${order.rest[0]} ${order.flag('site')}`)
    this.all.push(order)
    this.#resolve(order)
    if (order.flag('failover') === 'site') for (const vm of order.vms.keys()) this.#mayTakeOver.add(vm)
    if (order.command === 'vm failover' && order.flag('as') === undefined)
      for (const vm of order.vms.keys()) this.#mayLeave.add(vm)
    return order
  }

  end(order: Order, code: number, exchanges: readonly Exchange[]): void {
    order.endedMs = this.#shops.world.nowMs
    if (code === 0) order.end = 'done'
    else if (!exchanges.some(mayHaveChanged)) order.end = 'refused'
    else order.end = REFUSALS.has(code) && order.vms.size <= 1 ? 'refused' : 'unknown'
  }

  /**
   * Resolves the VM names of unfinished commands again, because a name may come to mean another VM while its command
   * runs.
   */
  look(): void {
    if (this.#mayTakeOver.size + this.#mayLeave.size > 0) this.#noteTakeovers()
    const vms = this.#shops.vms()
    if (vms === this.#seen) return
    // The bar of a restored VM may come and go between two looks.
    const restored = [...vms.values()].filter(
      ({ id, record }) => record.origin && this.#seen?.has(id) === false,
    )
    for (const { at, end, restores, vms: named } of this.all)
      if (restores === true && end === 'none')
        for (const vm of restored) if (vm.site === at.terms.site) named.set(vm.id, vm)
    this.#seen = vms
    for (const vm of vms.values()) this.#known.set(`${vm.id} ${vm.address}`, vm)
    for (const order of this.all) if (order.end === 'none' || order.isLasting === true) this.#resolve(order)
  }

  /** Returns the commands that have named the VM and may have had an effect since `sinceMs`. */
  about(vm: string, sinceMs = 0): Order[] {
    return this.all.filter(
      ({ end, endedMs, isLasting, vms }) =>
        vms.has(vm) && end !== 'refused' && (endedMs >= sinceMs || end === 'unknown' || isLasting === true),
    )
  }

  /** Returns each VM under every address (`site/name`) that it has had. */
  formerVms(): Vm[] {
    return [...this.#known.values()]
  }

  /** @param isKept Whether the VM's host still keeps the deleted VM, whose deletion has then destroyed nothing. */
  mayDestroy(vm: string, what: string, isKept = false): boolean {
    const orders = what.startsWith('volume ')
      ? this.all.filter(({ end }) => end !== 'refused')
      : this.about(vm)
    return orders.some((order) => order.destroys?.test(what) === true && !this.#isUndone(order, vm, isKept))
  }

  /** Whether a command is a deletion that excuses no loss, because its VM or volume is back or can still come back. */
  #isUndone({ command, endedMs, flag, rest }: Order, vm: string, isKept: boolean): boolean {
    if (command === 'volume delete')
      return this.all.some(
        (other) =>
          other.command === 'volume undelete' &&
          other.end === 'done' &&
          other.rest[0] === rest[0] &&
          other.typedMs > endedMs,
      )
    if (command !== 'vm delete' || (flag('purge') ?? flag('force')) !== undefined) return false
    const isBack = this.#shops.vms().get(vm)?.record.deleting === false
    return isKept || (isBack && this.about(vm).some((other) => other.command === 'vm undelete'))
  }

  /**
   * Records each takeover by another site as a recovery of that one VM. The record forces nothing, so after an automatic
   * takeover the VM may still not run twice.
   */
  #noteTakeovers(): void {
    for (const at of this.#shops.up())
      for (const { m, recovered, vm } of Object.values(at.node?.context.agreement.mesh.state.moves ?? {})) {
        const allowed = recovered?.lease === undefined ? this.#mayLeave : this.#mayTakeOver
        if (recovered === undefined || !allowed.has(vm) || this.#takeovers.has(m)) continue
        this.#takeovers.add(m)
        const { nowMs } = this.#shops.world
        const vms = new Map(this.formerVms().flatMap((each) => (each.id === vm ? [[vm, each] as const] : [])))
        const meaning = { ...meaningOf(['site', 'recover']), about: [vm], forces: false }
        const times = { typedMs: nowMs, endedMs: nowMs + TAKEOVER_MS, end: 'done' } as const
        this.all.push({ ...meaning, ...times, text: `the takeover of ${recovered.was}`, at, vms })
      }
  }

  #resolve({ about, at, command, flag, vms }: Order): void {
    const mayGuess = !OWN_SITE_ONLY.test(command) || flag('as') !== undefined
    const present = [...this.#shops.vms().values()]
    // Former VMs count too, because backups and replicas outlive their VM and keep its old name.
    const former = [...this.#known.values()]
    const named = (name: string): Vm[] => {
      const isMeant = ({ address, id }: Vm): boolean =>
        [id, address].includes(name) || address === `${at.terms.site}/${name}`
      const found = present.filter(isMeant)
      if (found.length > 0 && !/^(backup prune|vm replica)/.test(command)) return found
      // A VM that was created from a backup also owns the backups of its predecessor.
      const isEarlierSelf = ({ id }: Vm): boolean =>
        command === 'backup prune' &&
        !this.#shops.vms().has(id) &&
        found.some((vm) => isSameMachine(vm.id, id))
      return former.filter((vm) => isMeant(vm) || (mayGuess && vm.record.name === name) || isEarlierSelf(vm))
    }
    // The recovery of a site that is cut off also brings back what was deleted there meanwhile.
    const deleted = command === 'site recover' ? former.filter(({ id }) => !this.#shops.vms().has(id)) : []
    // Even a site with limited trust may prune any repository that it can write to, and may start a replica that it
    // holds. A VM that is named by a former address may have moved to the limited site itself.
    const mayTouch = ({ id, site }: Vm): boolean =>
      ['backup prune', 'vm failover'].includes(command) ||
      [site, this.#shops.vms().get(id)?.site ?? site].some((each) => this.#shops.mayCommand(at, each))
    for (const vm of typeof about === 'function'
      ? [...present, ...deleted].filter(about)
      : about.flatMap(named))
      if (!vms.has(vm.id) && mayTouch(vm)) vms.set(vm.id, vm)
  }
}
