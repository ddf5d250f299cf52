/**
 * Assigns the slots of the cache of page versions to guest pages. While slots are free, every page gets a slot when it
 * is first sent. Afterwards a page gets a slot only when it is sent again, and evicts the least recently sent page. A
 * guest writes to the same few pages all the time, and those pages are what is left for the pause.
 *
 * After an earlier migration stream the slots have content already, but it is not known of which pages. A page takes
 * the slot that has its content. Pages are sent in the order of their addresses, so a slot that is skipped belongs to a
 * page that has changed, and can be reused.
 */
import { PAGES_MAX } from './page-stream.ts'

/** The most RAM blocks that are told apart. QEMU has a block for main memory, and one for each ROM and video memory. */
const BLOCKS_MAX = 1_024
/**
 * The size of the table that records which memory pages were sent. Its 4 MiB cover the pages of 16 GiB. Pages that
 * share an entry only get a slot in the cache of page versions sooner or later than they should.
 */
const MARKS = 2 ** 22

const markOf = (key: number): number => key % MARKS

export class SentPages {
  readonly #slots: number
  /** Each guest page's slot in the cache of sent pages, by the page's key, least recently sent page first. */
  readonly #slotOf = new Map<number, number>()
  /** The cache slots that an earlier migration stream filled and that no page has taken yet, in ascending order. */
  readonly #untaken = new Set<number>()
  #unused = 0
  #lastTaken = -1
  /** A flag for each guest page, which is 1 if the page was sent and has no slot in the cache of page versions. */
  readonly #withoutSlot = new Uint8Array(MARKS)
  readonly #blocks = new Map<string, number>()
  #block = 0

  constructor(slots: number) {
    this.#slots = slots
  }

  /** Records that the first `count` slots of the cache of sent guest pages hold pages of an earlier migration stream. */
  recall(count: number): void {
    for (let slot = this.#unused; slot < count; slot++) this.#untaken.add(slot)
    this.#unused = count
  }

  /** Assigns a cache slot from the earlier migration stream to a guest page that was sent as a reference to that slot. */
  take(key: number, slot: number): void {
    if (this.#slotOf.has(key) || !this.#untaken.delete(slot)) return
    this.#slotOf.set(key, slot)
    this.#lastTaken = slot
  }

  /** Sets the RAM block to which the following pages belong. */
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

  /** Returns the cache slot with a memory page's last sent version, and marks the page as most recently sent. */
  versionOf(key: number): number | undefined {
    const slot = this.#slotOf.get(key)
    if (slot === undefined) return undefined
    this.#slotOf.delete(key)
    this.#slotOf.set(key, slot)
    return slot
  }

  /**
   * Allocates a slot in the cache of sent pages for a guest page that has none. Returns undefined if the page does not
   * qualify for a slot yet.
   */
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
