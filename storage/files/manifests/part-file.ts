/**
 * One file of 8 KiB slots for the pages that manifests share (shared-manifests.ts). Slots are numbered from 1; 0 stands for zeros.
 * All slots have one size, so a free one fits any page and nothing is ever compacted.
 *
 * Invariants: a slot is written only by the draft that allocated it, before any manifest names it. References are counted in memory
 * alone, from the manifests that exist at the start, so a crash cannot leave a wrong count.
 */
import {
  closeSync,
  constants,
  fdatasync,
  ftruncateSync,
  openSync,
  readSync,
  statSync,
  unlinkSync,
  writeSync,
} from 'node:fs'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import { GodwitError } from '../../../protocols/errors.ts'
import { PART_BYTES } from '../../images/merkle.ts'
import { fileFailure, syncFolder } from '../system/durable.ts'

export class PartFile {
  readonly path: string
  /**
   * The number of failed syncs. Linux reports a failure only once, so unfinished manifests (drafts) use this count to
   * fail if they wrote before it.
   */
  failedSyncs = 0
  #fd: number | undefined
  #isNameSynced = false
  #syncs: Promise<unknown> = Promise.resolve()
  /**
   * The reference count of each 8 KiB slot in the file of shared manifest pages. The file ends with the last slot of
   * this array.
   */
  readonly #counts: number[]
  /** The slot at which the search for a free slot starts. No earlier slot is free. */
  #firstFree = 1

  constructor(path: string) {
    this.path = path
    const bytes = statSync(path, { throwIfNoEntry: false })?.size ?? 0
    this.#counts = Array.from({ length: 1 + Math.ceil(bytes / PART_BYTES) }, () => 0)
  }

  has(slot: number): boolean {
    return slot < this.#counts.length
  }

  isUsed(slot: number): boolean {
    return (this.#counts[slot] ?? 0) > 0
  }

  /** Returns the first free slot in the file of shared manifest pages, and sets its reference count to 1. */
  allocate(): number {
    const free = this.#counts.indexOf(0, this.#firstFree)
    const slot = free === -1 ? this.#counts.length : free
    this.#counts[slot] = 1
    this.#firstFree = slot + 1
    return slot
  }

  retain(slot: number): void {
    if (slot !== 0) this.#add(slot, 1)
  }

  /**
   * Adds a reference to every existing slot in the file of shared manifest pages, so that none of them is freed while
   * this process runs.
   */
  retainAll(): void {
    for (const slot of this.#counts.keys()) this.retain(slot)
  }

  /**
   * Drops a reference to one of the file's slots for manifest pages, and returns true if it was the last reference. The
   * slot's content stays until the next `allocate` or `trim`.
   */
  release(slot: number): boolean {
    if (slot === 0 || this.#add(slot, -1) > 0) return false
    this.#firstFree = Math.min(this.#firstFree, slot)
    return true
  }

  /** Truncates the free slots at the end of the file. If that fails, they keep their disk space and are reused later. */
  trim(): void {
    const slots = Math.max(
      0,
      this.#counts.findLastIndex((count) => count > 0),
    )
    if (slots + 1 === this.#counts.length) return
    this.#counts.length = slots + 1
    this.#firstFree = Math.min(this.#firstFree, slots + 1)
    try {
      if (slots > 0) return ftruncateSync(this.#descriptor(), slots * PART_BYTES)
      if (this.#fd !== undefined) closeSync(this.#fd)
      this.#fd = undefined
      this.#isNameSynced = false
      unlinkSync(this.path)
    } catch {
      // The error is ignored, because the next start trims the file again.
    }
  }

  /**
   * Reads a manifest page from its slot in the file. Bytes beyond the end of the file read as zeros, and the caller
   * verifies the page.
   */
  read(slot: number, into: Buffer, offset = 0): Buffer {
    if (slot === 0) return into.fill(0)
    let at = 0
    while (at < into.length) {
      const bytes = this.#io((fd) => readSync(fd, into, at, into.length - at, placeOf(slot) + offset + at))
      if (bytes === 0) break
      at += bytes
    }
    return into.fill(0, at)
  }

  write(slot: number, bytes: Uint8Array, offset = 0): void {
    for (let at = 0; at < bytes.length;)
      at += this.#io((fd) => writeSync(fd, bytes, at, bytes.length - at, placeOf(slot) + offset + at))
  }

  /**
   * Syncs the file of shared manifest pages. The caller must hold one of the file's page slots. Syncs run one at a
   * time, so that a failure is counted before the next sync succeeds.
   */
  sync(): Promise<void> {
    const synced = this.#syncs.then(async () => {
      await promisify(fdatasync)(this.#descriptor())
      if (!this.#isNameSynced) await syncFolder(dirname(this.path))
      this.#isNameSynced = true
    })
    this.#syncs = synced.catch(() => this.failedSyncs++)
    return synced
  }

  #add(slot: number, by: number): number {
    return (this.#counts[slot] = (this.#counts[slot] ?? 0) + by)
  }

  #descriptor(): number {
    return (this.#fd ??= openSync(this.path, constants.O_RDWR | constants.O_CREAT))
  }

  #io(run: (fd: number) => number): number {
    try {
      return run(this.#descriptor())
    } catch (error) {
      throw new GodwitError(fileFailure(error, this.path), { cause: error })
    }
  }
}

const placeOf = (slot: number): number => (slot - 1) * PART_BYTES
