/**
 * Checks that a command which exits with 0 has had its effect on guests, disks and backups, and that its snapshots and
 * backups are kept.
 */
import { compareEpochs } from '../../../protocols/epoch.ts'
import type { Point } from '../../../protocols/points.ts'
import type { SimHost } from '../../host.ts'
import type { Exchange } from '../../terminals.ts'
import type { Flag, Order, Orders } from '../orders.ts'
import { PLACES, type Shops, type Vm } from '../shops.ts'
import { isDrill } from './changes.ts'
import { type Data, describe, follows, type Stamp } from './data.ts'

/** A recovery point or a backup that has to stay. `what` is as in `destroys` of meanings.ts. */
type Kept = { readonly vm: Vm; readonly what: string; holders: readonly SimHost[] }

export class Results {
  readonly #shops: Shops
  readonly #orders: Orders
  readonly #data: Data
  readonly #flag: Flag
  /** For each command, the last test write (stamp) that its VM had made when the command was typed. */
  readonly #before = new Map<Order, Stamp | undefined>()
  /** The recovery points that have to stay, by id. */
  readonly #points = new Map<string, Kept>()
  /** This map gives a test write that each scheduled recovery point must contain, by the point's id. */
  readonly #contained = new Map<string, Stamp | undefined>()
  readonly #backups = new Map<string, Vm>()

  constructor(shops: Shops, orders: Orders, data: Data, flag: Flag) {
    this.#shops = shops
    this.#orders = orders
    this.#data = data
    this.#flag = flag
  }

  typed(order: Order): void {
    for (const id of order.vms.keys()) this.#before.set(order, this.#data.lastOf(id))
  }

  /** Checks the effect of a successful command. Call it only if no fault has disturbed the command. */
  succeeded(order: Order, exchanges: readonly Exchange[]): void {
    const [id = '', ...more] = order.vms.keys()
    const vm = this.#shops.vms().get(id)
    if (vm === undefined || more.length > 0) return
    const isAlone = this.#orders
      .about(id, order.typedMs)
      .every((other) => other === order || other.endedMs < order.typedMs - STRAGGLING_MS)
    const fault = isAlone && this.#faultOf(order, vm, exchanges)
    if (fault !== false) this.#flag('false success', vm.address, `${fault} after ${order.text}`)
  }

  /**
   * Records the snapshots, scheduled recovery points and backups that exist, and that no retention rule lets expire
   * within a run.
   */
  look(): void {
    for (const vm of this.#shops.vms().values())
      for (const { keepMs = Infinity, point, role } of vm.host.node?.context.points.holdings.of(vm.id) ??
        []) {
        this.#data.saved(point)
        if (point.cause === 'schedule' && !this.#contained.has(point.id))
          this.#contained.set(point.id, this.#writeBefore(vm, point))
        const isNamed = /^s\d+$/.test(point.snapshot ?? '')
        if (
          role === 'own' &&
          !isDrill(vm.spec) &&
          (isNamed || (point.cause === 'schedule' && keepMs > HOUR_MS))
        )
          this.#points.set(point.id, {
            vm,
            what: isNamed ? `snapshot ${point.snapshot}` : 'history',
            holders: [vm.host],
          })
      }
    const present = new Map<string, string>()
    for (const path of PLACES)
      for (const { point } of this.#shops.cluster.places.backupsIn(path)) {
        present.set(`${path} ${point.id}`, point.vm)
        this.#data.saved(point)
      }
    for (const [key, vm] of this.#backups)
      if (!present.has(key) && !this.#orders.mayDestroy(vm.id, 'backups'))
        this.#flag('last copy', vm.address, `its backup ${key} is gone`)
    for (const [key, id] of present) {
      const vm = this.#shops.vms().get(id)
      if (vm !== undefined) this.#backups.set(key, vm)
    }
  }

  died(host: SimHost): void {
    // A host that leaves hands its points to another host of its site.
    const hasInherited = (vm: Vm, id: string): boolean =>
      host.node?.context.points.holdings.find({ vm: vm.id, id })?.role === 'own'
    for (const [id, { holders, vm }] of this.#points)
      if (holders.includes(host) || hasInherited(vm, id)) this.#points.delete(id)
  }

  end(): void {
    for (const [id, { vm, what }] of this.#points) {
      // The snapshots of a group of VMs are deleted again if one of them fails.
      const isWithdrawn =
        this.#orders
          .about(vm.id)
          .filter(({ command }) => command === 'vm snapshot create')
          .every(({ end, rest }) => end !== 'done' || `snapshot ${rest[1]}` !== what) && what !== 'history'
      const isHeld = this.#shops
        .up()
        .some(({ node }) => node?.context.points.holdings.of(vm.id).some(({ point }) => point.id === id))
      // A new --keep also applies to the points that exist. points.ts checks that none goes before that shorter time.
      const isShortened =
        what === 'history' &&
        this.#orders
          .about(vm.id)
          .some(({ command, flag }) => command === 'vm protect' && flag('keep') !== undefined)
      if (!isHeld && !isWithdrawn && !isShortened && !this.#orders.mayDestroy(vm.id, what))
        this.#flag('last copy', vm.address, `its ${what} is gone`)
    }
  }

  /** Returns a test write that the guest made before the recovery point, if the point has only just been made. */
  #writeBefore(vm: Vm, { atMs, epoch }: Point): Stamp | undefined {
    const { world } = this.#shops
    const guest = this.#shops.guestOf(vm)
    const isFresh = Math.abs(world.clock().wallMs() - atMs) < FRESH_MS
    if (!isFresh || guest === undefined || compareEpochs(guest.epoch, epoch) !== 0) return undefined
    let stamp = this.#data.lastOf(vm.id)
    while (stamp !== undefined && stamp.atMs > world.nowMs - 2 * FRESH_MS) stamp = stamp.after
    return stamp
  }

  #faultOf(order: Order, vm: Vm, exchanges: readonly Exchange[]): string | false {
    const { command, flag, rest } = order
    const guest = this.#shops.guestOf(vm)
    switch (command) {
      case 'vm start':
      case 'vm restart':
        return guest === undefined && 'no guest runs'
      case 'vm stop':
        return guest !== undefined && 'its guest runs'
      case 'vm pause':
        return guest?.isPaused === false && 'its guest is not paused'
      case 'vm move':
        return (
          !['auto', vm.site, vm.host.terms.name, `${vm.site}/${vm.host.terms.name}`].includes(
            flag('to') ?? 'auto',
          ) && `it is on ${vm.host.terms.name}`
        )
      case 'vm snapshot create':
        return (
          vm.host.node?.context.points.holdings.of(vm.id).some(({ point }) => point.snapshot === rest[1]) ===
            false && 'its host lacks the snapshot'
        )
      case 'vm backup':
        return (
          order.sets === undefined &&
          !this.#shops.cluster.places.backupsIn(flag('to') ?? '').some(({ point }) => point.vm === vm.id) &&
          'there is no backup'
        )
      case 'vm copy':
        return this.#lacks(this.#shops.vmAt(`${vm.site}/${rest[1]}`), order, order)
      case 'vm restore': {
        const request = exchanges.find(({ method }) => method === 'vm.restore')
        if (guest === undefined || request === undefined) return false
        const saved = this.#contained.get((request.params as { point: string }).point)
        return !follows(this.#data.lastOf(vm.id), saved) && `it lacks ${describe(saved)}`
      }
      case 'vm snapshot restore':
        return this.#lacks(
          vm,
          this.#orders
            .about(vm.id)
            .find((made) => made.command === 'vm snapshot create' && made.rest[1] === rest[1]),
          order,
        )
      default:
        return false
    }
  }

  /**
   * Checks the data of a copied or restored VM, and returns the fault or false. The VM must have all writes from before
   * the command `saving`, and no writes from between `saving` and the command `using`.
   */
  #lacks(vm: Vm | undefined, saving: Order | undefined, using: Order): string | false {
    if (vm === undefined) return 'there is no such VM'
    if (saving?.end !== 'done' || saving.vms.size > 1 || this.#shops.guestOf(vm) === undefined) return false
    const [id = ''] = saving.vms.keys()
    if (
      this.#orders
        .about(id, saving.typedMs - STRAGGLING_MS)
        .some((other) => other.goesBack === true && other.typedMs < saving.endedMs)
    )
      return false
    let found = this.#data.lastOf(vm.id)
    const saved = this.#before.get(saving)
    if (!follows(found, saved)) return `it lacks ${describe(saved)}`
    while (found !== undefined && found.atMs >= using.typedMs) found = found.after
    return found !== undefined && found.atMs > saving.endedMs && `it still has ${describe(found)}`
  }
}

/** The time for which a command with an unknown outcome is assumed to keep working. */
const STRAGGLING_MS = 30_000
/** The age up to which a recovery point counts as just made. */
const FRESH_MS = 1_000
const HOUR_MS = 3_600_000
