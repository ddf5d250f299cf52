/**
 * Caches pages of manifests, and their open files: one bounded cache for all manifests of a peer, whatever their number
 * and size. Reads are synchronous: a missing page takes 8 KiB from the kernel's cache or one disk read, which is less
 * than a turn of the event loop.
 */
import { closeSync, openSync } from 'node:fs'
import { PART_BYTES } from '../../images/merkle.ts'

/**
 * The most cached manifest pages (8 MiB). That holds the manifest parts in use by a few dozen transfers, or a sixteenth
 * of a terabyte's hashes.
 */
const PAGES_MAX = 1_024
/**
 * Cached manifest pages that are unused for this long are freed. Each recovery point reads a few pages once, which
 * would otherwise fill the cache of a peer that needs none of them.
 */
const UNUSED_MS = 60_000
/** The most manifest files that are kept open, out of the 1,024 files that a process may open by default. */
const FILES_MAX = 32

type Slot = { key: number; readonly bytes: Buffer; page: Buffer; used: boolean }

export class PageCache {
  readonly #nowMs: () => number
  #slots: Slot[] = []
  readonly #byKey = new Map<number, Slot>()
  /** The hand of the CLOCK algorithm: takes the next slot that was not used since its last round. */
  #hand = 0
  readonly #files = new Map<string, number>()
  #keys = 0
  #sweptMs = 0

  constructor(nowMs = (): number => performance.now()) {
    this.#nowMs = nowMs
  }

  /** Reserves consecutive cache keys for `count` pages of one manifest, and returns the first key. */
  keys(count: number): number {
    const first = this.#keys
    this.#keys += count
    return first
  }

  get(key: number): Buffer | undefined {
    const slot = this.#byKey.get(key)
    if (slot === undefined) return undefined
    slot.used = true
    return slot.page
  }

  /** Loads a page, and evicts one that was not used recently. If `load` throws, the page is not cached. */
  fill(key: number, bytes: number, load: (into: Buffer) => void): Buffer {
    const slot = this.#takeSlot()
    slot.page = slot.bytes.subarray(0, bytes)
    load(slot.page)
    slot.key = key
    slot.used = true
    this.#byKey.set(key, slot)
    return slot.page
  }

  /** Returns the descriptor of a file, and opens the file if necessary. Throws if it cannot be opened. */
  descriptor(path: string): number {
    const fd = this.#files.get(path) ?? openSync(path, 'r')
    // Inserting the file again moves it to the end of the map, where the most recently used files are.
    this.#files.delete(path)
    this.#files.set(path, fd)
    for (const [other, oldest] of this.#files) {
      if (this.#files.size <= FILES_MAX) break
      this.#files.delete(other)
      closeSync(oldest)
    }
    return fd
  }

  /** Closes a file that was replaced or deleted, so that the next read opens the path again. */
  close(path: string): void {
    const fd = this.#files.get(path)
    if (fd === undefined) return
    this.#files.delete(path)
    closeSync(fd)
  }

  /** Frees the cached manifest pages that were not used since the last sweep. */
  #sweep(): void {
    this.#sweptMs = this.#nowMs()
    for (const { key, used } of this.#slots) if (!used) this.#byKey.delete(key)
    this.#slots = this.#slots.filter(({ used }) => used)
    for (const slot of this.#slots) slot.used = false
  }

  #takeSlot(): Slot {
    if (this.#nowMs() - this.#sweptMs >= UNUSED_MS) this.#sweep()
    if (this.#slots.length < PAGES_MAX) {
      const bytes = Buffer.allocUnsafeSlow(PART_BYTES)
      const slot = { key: -1, bytes, page: bytes, used: false }
      this.#slots.push(slot)
      return slot
    }
    for (;;) {
      const slot = this.#slots[this.#hand] as Slot
      this.#hand = (this.#hand + 1) % PAGES_MAX
      if (!slot.used) {
        this.#byKey.delete(slot.key)
        slot.key = -1
        return slot
      }
      slot.used = false
    }
  }
}
