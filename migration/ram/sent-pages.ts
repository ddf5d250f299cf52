/**
 * Which pages the versions in memory belong to. While there is room, every page gets a slot when it is first sent.
 * Afterwards a page gets one when it is sent again, from the page that was sent longest ago: a guest writes to the same few
 * pages all the time, and those are what is left for the pause.
 *
 * After an earlier migration stream the slots have pages already, and it is not known which. A page takes the slot that has its content. Pages are sent
 * in the order of their addresses, so a slot that is passed over has a page that has changed, and is free for another one.
 */
import { PAGES_MAX } from './page-stream.ts'

/** QEMU has a memory block for RAM and one for each ROM and video memory. */
const BLOCKS_MAX = 1_024
/** Pages of 16 GiB, in 4 MiB of memory. Pages that share a mark only get a slot sooner or later than they should. */
const MARKS = 2 ** 22

const markOf = (key: number): number => key % MARKS

export class SentPages {
  readonly #slots: number
  /** Slots by page, the page that was sent longest ago first. */
  readonly #slotOf = new Map<number, number>()
  /** Slots of an earlier migration stream that no page has taken, in ascending order. */
  readonly #untaken = new Set<number>()
  #unused = 0
  #lastTaken = -1
  /** 1 for the pages that were sent and have no slot. */
  readonly #withoutSlot = new Uint8Array(MARKS)
  readonly #blocks = new Map<string, number>()
  #block = 0

  constructor(slots: number) {
    this.#slots = slots
  }

  /** The first `count` slots have pages of an earlier migration stream. */
  recall(count: number): void {
    for (let slot = this.#unused; slot < count; slot++) this.#untaken.add(slot)
    this.#unused = count
  }

  /** The page was sent as what the slot has. */
  take(key: number, slot: number): void {
    if (this.#slotOf.has(key) || !this.#untaken.delete(slot)) return
    this.#slotOf.set(key, slot)
    this.#lastTaken = slot
  }

  /** The pages that follow belong to this memory block. */
  block(name: Uint8Array): void {
    const key = Buffer.from(name).toString('latin1')
    const known = this.#blocks.get(key) ?? Math.min(this.#blocks.size, BLOCKS_MAX)
    if (known < BLOCKS_MAX) this.#blocks.set(key, known)
    this.#block = known
  }

  /** Identifies a page of the current memory block. */
  keyOf(page: number): number {
    return this.#block * PAGES_MAX + page
  }

  /** The slot with the version that was sent last; the page counts as sent again. */
  versionOf(key: number): number | undefined {
    const slot = this.#slotOf.get(key)
    if (slot === undefined) return undefined
    this.#slotOf.delete(key)
    this.#slotOf.set(key, slot)
    return slot
  }

  /** A slot for a page that has none; undefined when it gets none yet. */
  slotFor(key: number): number | undefined {
    let slot = this.#freeSlot()
    if (slot === undefined) {
      if (this.#slotOf.size === 0) return undefined
      const mark = markOf(key)
      const isSentAgain = this.#withoutSlot[mark] === 1
      this.#withoutSlot[mark] = isSentAgain ? 0 : 1
      if (!isSentAgain) return undefined
      const oldest = this.#slotOf.keys().next().value as number
      slot = this.#slotOf.get(oldest) as number
      this.#slotOf.delete(oldest)
      this.#withoutSlot[markOf(oldest)] = 1
    }
    this.#slotOf.set(key, slot)
    return slot
  }

  #freeSlot(): number | undefined {
    if (this.#unused < this.#slots) return this.#unused++
    const slot = this.#untaken.values().next().value
    if (slot === undefined || slot > this.#lastTaken) return undefined
    this.#untaken.delete(slot)
    return slot
  }
}
