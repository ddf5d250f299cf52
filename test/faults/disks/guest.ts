/** A VM or container of the lab: it writes what it is told, and all that it reads is compared with its history. */
import type { VmView } from '../../../node/rpc/views.ts'
import { askContainer, askVm, type Answer, type Fields } from './console.ts'
import { areEqual, type Expected, History } from './history.ts'
import type { Host } from './host.ts'
import { patiently } from './patience.ts'
import { type Disks, hashOf, MIB, type Order, resized, type Stamps } from './sectors.ts'
import type { World } from './world.ts'

const LETTERS: Readonly<Record<Order['kind'], string>> = { write: 'w', scatter: 's', zero: 'z', trim: 't' }

let ordersSent = 0

export class Guest {
  readonly name: string
  readonly id: string
  readonly isContainer: boolean
  readonly history = new History()
  /** What each of its snapshots has to hold, by name. */
  readonly snapshots = new Map<string, Expected>()
  /** As of the last look at its view. */
  host: Host
  /** The number of each of its disks in its spec, as of the last read. */
  slots: number[] = []
  /** It differs after each start of a VM. */
  boot: number | undefined
  readonly #world: World

  constructor(world: World, view: VmView) {
    this.#world = world
    this.name = view.name
    this.id = view.id
    this.isContainer = view.runtime === 'container'
    this.host = world.host(view.host)
  }

  /** What its disks may hold now. */
  get expected(): Expected {
    return this.history.between(Date.now())
  }

  /** What its disks hold, but for an order in progress. */
  get disks(): Disks {
    return this.expected.at(-1)?.disks ?? []
  }

  async view(): Promise<VmView | undefined> {
    const view = (await this.#world.views(this.host)).find(({ id }) => id === this.id)
    if (view !== undefined) this.host = this.#world.host(view.host)
    return view
  }

  /** Waits until its view is as wanted. */
  async until(what: string, holds: (view: VmView) => boolean): Promise<VmView> {
    let view: VmView | undefined
    await patiently(`${this.name} ${what}`, async () => {
      view = await this.view()
      return view !== undefined && holds(view)
    }).catch((error: Error) => {
      const { copy, host, state, why } = view ?? {}
      throw new Error(`${error.message}: ${JSON.stringify({ state, host, why, copy })}`)
    })
    return view as VmView
  }

  running(): Promise<VmView> {
    return this.until('to run', ({ stale, state }) => state === 'running' && !stale)
  }

  /** @param signal Gives the order up, and leaves open how much of it was done. */
  async write(order: Order, signal?: AbortSignal): Promise<void> {
    const { count, disk, isUnflushed, kind, sector, stamp = 0, step = 0 } = order
    const letter = isUnflushed ? LETTERS[kind].toUpperCase() : LETTERS[kind]
    this.#world.note(`${this.name} gets the order ${JSON.stringify(order)}`)
    const answered = this.history.begin(order, Date.now())
    await this.#ask(letter, [this.slots[disk] ?? 0, sector, count, stamp, step], signal)
    if (signal?.aborted !== true) answered(Date.now())
  }

  /** Reads all its disks and compares them. Its history goes on from what it has read. @param signal Gives the check up. */
  async check(when: string, expected = this.expected, signal?: AbortSignal): Promise<void> {
    const found = await this.#read(expected.at(-1)?.disks ?? [], signal)
    if (signal?.aborted === true) return
    this.#world.compare(`what ${this.name} reads at ${this.host.name} ${when}`, expected, found)
    const known = this.expected.at(-1)
    if (known?.orders.length === 0 && areEqual(known.disks, found)) return
    for (const slot of this.slots) await this.#ask('f', [slot], signal)
    this.history.settle(found, Date.now())
  }

  /** Reads all its disks, for a caller that judges them itself. */
  read(): Promise<Disks> {
    return this.#read(this.disks)
  }

  /** The guest answers with a hash of each MiB, and is asked for its stamps only where that differs from the `likely` ones. */
  async #read(likely: Disks, signal?: AbortSignal): Promise<Stamps[]> {
    const sizes = await this.#ask('p', [], signal)
    this.slots = sizes.flatMap((sectors, slot) => (sectors === 0 ? [] : slot))
    const found: Stamps[] = []
    for (const [disk, slot] of this.slots.entries()) {
      const stamps = resized(likely[disk], sizes[slot] ?? 0)
      const hashes = await this.#ask('h', [slot, MIB, stamps.length - MIB], signal)
      const differing = hashes.flatMap((hash, index) =>
        hash === hashOf(stamps, (index + 1) * MIB) ? [] : (index + 1) * MIB,
      )
      for (const first of differing) {
        const runs = await this.#ask('q', [slot, first, Math.min(MIB, stamps.length - first)], signal)
        for (let at = 0, sector = first; at < runs.length; at += 3) {
          const [stamp = 0, step = 0, length = 0] = runs.slice(at, at + 3)
          for (let i = 0; i < length; i++) stamps[sector++] = stamp + i * step
        }
        // A merge may be past the wrong data by the time of the second read.
        if (runs.length > 0 && hashOf(stamps, first) !== hashes[first / MIB - 1])
          throw new Error(
            `wrong data: two reads of MiB ${first / MIB} of disk ${disk} of ${this.name} differ, without a write between them`,
          )
      }
      found.push(stamps)
    }
    return found
  }

  /** Repeats an order until the guest answers, wherever it runs by then. */
  async #ask(letter: string, numbers: readonly number[], signal?: AbortSignal): Promise<number[]> {
    const [disk = 0, sector = 0, count = 0, stamp = 0, step = 0] = numbers
    const fields: Fields = [letter.charCodeAt(0), disk, sector, count, stamp, step]
    const number = ++ordersSent
    const once = (): Promise<Answer | undefined> =>
      this.isContainer
        ? askContainer(this.#world.mesh, this.host.peer, this.id, fields)
        : askVm(this.host.peer, this.id, number, fields, signal)
    let answer: Answer | undefined
    let view: VmView | undefined
    await patiently(`${this.name} to answer the order "${letter}"`, async () => {
      answer = await once()
      if (answer !== undefined || signal?.aborted === true) return true
      view = await this.view()
      return false
    }).catch((error: Error) => {
      throw new Error(`${error.message}: it is ${view?.state} at ${view?.host}: ${view?.why}`)
    })
    if (answer === undefined || signal?.aborted === true) return []
    if (answer.ioErrors > 0) throw new Error(`${this.name} got an I/O error at the order "${letter}"`)
    if (this.isContainer) this.#world.tally.methods.add('vm.exec')
    this.boot = answer.boot
    return answer.numbers
  }
}
