/**
 * What the disks of one VM have held at each moment. It is the one model for guests, snapshots, replicas, standbys, backups and exports:
 * each of them was taken between two times, and has to be the state of one moment between them.
 *
 * Invariant: a guest obeys one order at a time. So at any moment all earlier orders are whole, and only one is partly done.
 */
import { apply, copyOf, type Disks, eachWritten, type Order, type Stamps } from './sectors.ts'

/** Disks, and the orders that may have changed them since. */
type Course = { readonly disks: Disks; readonly orders: readonly Order[] }
/** Data is right if it is one moment of one of these courses. */
export type Expected = readonly Course[]

type Entry = { readonly order: Order; readonly sentMs: number; durableMs: number }
/** It begins with disks that are known exactly, and lasts until the next era begins. */
type Era = { readonly sinceMs: number; readonly disks: Disks; readonly entries: Entry[] }

/** Each era has a copy of the stamps, which is up to a MiB. */
const ERAS_MAX = 100
/** Of the runs of wrong sectors that a message names. */
const RUNS_SHOWN = 4

export const exactly = (disks: Disks): Expected => [{ disks, orders: [] }]

export class History {
  readonly #eras: Era[] = []

  /** The earliest time that it can answer for. */
  get sinceMs(): number {
    return this.#eras[0]?.sinceMs ?? Infinity
  }

  /** The disks are known to hold this, durably. */
  settle(disks: Disks, nowMs: number): void {
    this.#eras.push({ sinceMs: nowMs, disks, entries: [] })
    if (this.#eras.length > ERAS_MAX) this.#eras.shift()
  }

  /** Notes that an order was sent. @returns What to call when the guest has answered it. */
  begin(order: Order, nowMs: number): (answeredMs: number) => void {
    const entry: Entry = { order, sentMs: nowMs, durableMs: Infinity }
    this.#eras.at(-1)?.entries.push(entry)
    // A disk may ignore a trim, and may lose what was not flushed. Only a read tells what became of those.
    const isCertain = order.kind !== 'trim' && order.isUnflushed === undefined
    return (answeredMs) => void (entry.durableMs = isCertain ? answeredMs : Infinity)
  }

  between(fromMs: number, toMs = Infinity): Expected {
    return this.#eras.flatMap(({ disks: first, entries, sinceMs }, index) => {
      if (sinceMs > toMs || (this.#eras[index + 1]?.sinceMs ?? Infinity) <= fromMs) return []
      const disks = copyOf(first)
      const orders = [] as Order[]
      for (const { durableMs, order, sentMs } of entries)
        if (durableMs <= fromMs && orders.length === 0) apply(disks, order)
        else if (sentMs <= toMs) orders.push(order)
      return { disks, orders }
    })
  }
}

/** Undefined if `found` is right; otherwise how it differs from the last state that was expected. */
export function whyWrong(expected: Expected, found: Disks): string | undefined {
  if (expected.some((course) => isMomentOf(course, found))) return undefined
  const { disks, orders } = expected.at(-1) as Course
  if (sizesOf(disks) !== sizesOf(found))
    return `the disks have ${sizesOf(found)} sectors instead of ${sizesOf(disks)}`
  const last = copyOf(disks)
  for (const order of orders) apply(last, order)
  const runs = differences(last, found)
  const shown = runs.slice(0, RUNS_SHOWN).map(({ count, disk, sector }) => {
    const [is, right] = [found, last].map((each) => each[disk]?.[sector]?.toString(16))
    return `${count} from sector ${sector} of disk ${disk} on, with stamp ${is} instead of ${right}`
  })
  const total = runs.reduce((sum, { count }) => sum + count, 0)
  return `${total} sectors in ${runs.length} runs are wrong: ${shown.join('; ')}`
}

function isMomentOf({ disks, orders }: Course, found: Disks): boolean {
  if (sizesOf(disks) !== sizesOf(found)) return false
  const state = copyOf(disks)
  for (const order of orders) {
    // If this is the order that was in progress, it explains every sector in which the two differ.
    const stamps = state[order.disk] as Stamps
    const wanted = found[order.disk] as Stamps
    eachWritten(order, (sector, stamp) => {
      if (wanted[sector] === stamp) stamps[sector] = stamp
    })
    if (areEqual(state, found)) return true
    apply(state, order)
  }
  return areEqual(state, found)
}

const sizesOf = (disks: Disks): string => disks.map(({ length }) => length).join(' and ')

const asBytes = ({ buffer, byteLength, byteOffset }: Stamps): Buffer =>
  Buffer.from(buffer, byteOffset, byteLength)

export const areEqual = (a: Disks, b: Disks): boolean =>
  a.length === b.length && a.every((stamps, disk) => asBytes(stamps).equals(asBytes(b[disk] as Stamps)))

export function differences(a: Disks, b: Disks): { disk: number; sector: number; count: number }[] {
  const runs: ReturnType<typeof differences> = []
  for (const [disk, stamps] of a.entries())
    for (const [sector, stamp] of stamps.entries()) {
      if (stamp === b[disk]?.[sector]) continue
      const last = runs.at(-1)
      if (last?.disk === disk && last.sector + last.count === sector) last.count++
      else runs.push({ disk, sector, count: 1 })
    }
  return runs
}
