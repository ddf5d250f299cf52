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
  /** Linux reports a failed sync once, so every draft that has written before it must fail. */
  failedSyncs = 0
  #fd: number | undefined
  #isNameSynced = false
  #syncs: Promise<unknown> = Promise.resolve()
  /** References by slot; the file ends with the last. */
  readonly #counts: number[]
  /** No slot before this one is free. */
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

  /** The first free slot, with one reference. */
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

  /** No slot that exists is freed any more. */
  retainAll(): void {
    for (const slot of this.#counts.keys()) this.retain(slot)
  }

  /** True for the last reference. The content stays until the next `allocate` or `trim`. */
  release(slot: number): boolean {
    if (slot === 0 || this.#add(slot, -1) > 0) return false
    this.#firstFree = Math.min(this.#firstFree, slot)
    return true
  }

  /** Returns free slots at the end to the file system. If that fails they are only used again. */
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
      // The next start tries again.
    }
  }

  /** What lies beyond the end of the file is read as zeros; the caller verifies the page. */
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

  /** The caller holds a slot. One sync at a time, so that a failure is counted before the next one succeeds. */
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
