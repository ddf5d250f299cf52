/**
 * Writes a base file from the chunks of a download or a backup as they arrive (storage/images/landing.ts):
 *
 *   a chunk arrives ─▶ verified ─▶ written ─▶ the file is synced ─▶ the store refers to it
 *
 * Chunks that arrive during a sync share the next one. Chunks that the download does not fetch, because the store has
 * them or the image repeats them, are copied from the store. The image's block list is made on the way, which saves
 * reading the whole file again.
 *
 * Invariants:
 * - The store refers to a chunk of the file only after that chunk is on disk. A crash leaves the file to the store as an
 *   orphan, so those chunks are not fetched again.
 * - The file gets its name only after each chunk in it has matched its id.
 */
import { type FileHandle, open, rename, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { giveBack } from '../../../../../protocols/buffers.ts'
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { ChunkId } from '../../../../../protocols/ids.ts'
import { BLOCK_LIST_BLOCKS_MAX } from '../../../../../protocols/limits.ts'
import type { Done } from '../../../../../protocols/outcome.ts'
import { isSet, set } from '../../../../../protocols/swarm/have-map.ts'
import type { Pinned } from '../../../../../storage/files/in-place/held-files.ts'
import type { Located } from '../../../../../storage/files/in-place/in-place.ts'
import { fileFailure, syncFolder } from '../../../../../storage/files/system/durable.ts'
import { answer, toPromise } from '../../../../../storage/images/answer-promise.ts'
import type { ListDraft } from '../../../../../storage/images/block-lists.ts'
import { BLOCK_BYTES } from '../../../../../storage/images/fingerprint.ts'
import type { Landing } from '../../../../../storage/images/landing.ts'
import {
  chunkAt,
  chunkCount,
  chunkLength,
  dataBytesOf,
  type Manifest,
} from '../../../../../storage/images/manifest.ts'
import { type Chain, movable } from '../../../../../storage/images/patch.ts'
import { keepReserve } from '../../../common/host-files.ts'
import { turns } from '../../../common/waits.ts'
import type { OnProgress } from '../../../common/work.ts'
import { batchesOf, type HeldBases } from '../merging/held-bases.ts'

/** One of this many raw chunks is compressed, because the store records what each chunk would take on a slow link. */
const CHUNKS_PER_SAMPLE = 16
/** The number of chunks (16 MiB) that are copied from the store between two checks of the free disk space. */
const ROOM_CHUNKS = 64

export class BaseLanding implements Landing {
  isOpen = true
  readonly #manifest: Manifest
  readonly #partial: string
  readonly #file: FileHandle
  readonly #pinned: Pinned
  readonly #held: HeldBases
  /** A bitmap of the chunks that are in the file. */
  readonly #written: Uint8Array
  #writtenCount = 0
  #list: ListDraft | undefined
  readonly #running = new Set<Promise<unknown>>()
  readonly #inTurn = turns()
  /** The chunks that wait for the next sync. */
  #batch: { readonly chunks: Located[]; readonly held: Promise<void> } | undefined
  /** After a failed sync the kernel may have dropped written data, and would not report that again. */
  #syncFailure: unknown
  #rawCount = 0
  #sampledShare = 1

  static async open(manifest: Manifest, partial: string, held: HeldBases): Promise<BaseLanding> {
    const file = await open(partial, 'wx', 0o600)
    try {
      await file.truncate(manifest.bytes)
      await file.sync()
      return new BaseLanding(manifest, partial, file, await held.pin(partial), held)
    } catch (error) {
      await file.close()
      await rm(partial, { force: true })
      throw error
    }
  }

  private constructor(
    manifest: Manifest,
    partial: string,
    file: FileHandle,
    pinned: Pinned,
    held: HeldBases,
  ) {
    this.#manifest = manifest
    this.#partial = partial
    this.#file = file
    this.#pinned = pinned
    this.#held = held
    this.#written = new Uint8Array(Math.ceil(chunkCount(manifest) / 8))
    if (manifest.bytes <= BLOCK_LIST_BLOCKS_MAX * BLOCK_BYTES)
      this.#list = held.stores.lists?.draft(manifest.chunkBytes)
    // A failure is left to `finish`, which copies whatever is still missing.
    this.#run(() => this.#copyStored(() => this.isOpen)).catch(() => {})
  }

  write(index: number, id: ChunkId, chain: Chain, done: Done<void>): void {
    // A pool that hangs fails the call. The write still counts as running, because a worker has the file's descriptor.
    const running = this.#run(() => this.#write(index, id, chain))
    running.catch(() => {})
    const mount = this.#held.stores.chunks.files.mountOf(this.#pinned)
    answer(
      done,
      () => mount.guard(() => running),
      (error) => fileFailure(error, dirname(this.#partial)),
    )
  }

  /**
   * Completes the file from the store, and renames it to `path`.
   * @throws GodwitError CHUNK_MISSING; DISK_FULL; IO
   */
  async finish(path: string, onProgress: OnProgress): Promise<void> {
    const { chunkBytes, hashes, image } = this.#manifest
    const dataBytes = dataBytesOf(this.#manifest)
    try {
      await this.#stop()
      await this.#copyStored(() => {
        onProgress(Math.min(dataBytes, this.#writtenCount * chunkBytes), dataBytes)
        return true
      })
      const chunks = hashes.runs.content - this.#writtenCount
      if (chunks > 0) throw new GodwitError({ code: 'CHUNK_MISSING', image, chunks })
      await this.#sync()
      await rename(this.#partial, path)
      await syncFolder(dirname(path))
      const list = this.#list
      this.#list = undefined
      // A list that cannot be stored is made later (migration/block-dedup/list-upkeep.ts).
      if (list !== undefined) await new Promise((done) => list.finish(this.#manifest, done))
    } finally {
      await this.close()
    }
  }

  /** Deletes the file, unless it is finished. The store keeps those of its chunks that are still needed. */
  async close(): Promise<void> {
    await this.#stop()
    this.#list?.drop()
    this.#list = undefined
    this.#pinned[Symbol.dispose]()
    await this.#file.close()
    await rm(this.#partial, { force: true })
  }

  async #stop(): Promise<void> {
    this.isOpen = false
    await Promise.allSettled(this.#running)
  }

  async #run(work: () => Promise<void>): Promise<void> {
    const running = work()
    this.#running.add(running)
    try {
      await running
    } finally {
      this.#running.delete(running)
    }
  }

  async #write(index: number, id: ChunkId, chain: Chain): Promise<void> {
    const chunkBytes = chunkLength(this.#manifest, index)
    const isRaw = (chain[0]?.length ?? 0) > chunkBytes
    const isSample = isRaw && this.#rawCount++ % CHUNKS_PER_SAMPLE === 0
    const frameBytes = await this.#put(index, id, chain, isSample)
    if (isSample) this.#sampledShare = frameBytes / chunkBytes
    const wholeBytes = isRaw ? Math.ceil(this.#sampledShare * chunkBytes) : frameBytes
    const batch = (this.#batch ??= { chunks: [], held: this.#inTurn(() => this.#holdBatch()) })
    batch.chunks.push({ id, position: index * this.#manifest.chunkBytes, chunkBytes, wholeBytes })
    await batch.held
  }

  async #holdBatch(): Promise<void> {
    const landed = this.#batch?.chunks ?? []
    this.#batch = undefined
    await this.#sync()
    await keepReserve(dirname(this.#partial))
    const { chunks } = this.#held.stores
    // A chunk that another download has stored meanwhile stays where it is, because it may be needed outside this pool.
    const isStored = await toPromise<boolean[]>((done) =>
      chunks.has(
        landed.map(({ id }) => id),
        done,
      ),
    )
    await chunks.inPlace.refer(
      this.#pinned,
      landed.filter((_, at) => !isStored[at]),
    )
  }

  async #sync(): Promise<void> {
    if (this.#syncFailure === undefined)
      await this.#file.datasync().catch((error: unknown) => (this.#syncFailure = error))
    if (this.#syncFailure !== undefined) throw this.#syncFailure
  }

  /** Writes the chunks that the file lacks and the store has, for as long as `goesOn` returns true. */
  async #copyStored(goesOn: () => boolean): Promise<void> {
    const { chunks } = this.#held.stores
    let copied = 0
    for await (const batch of batchesOf(this.#manifest)) {
      if (!goesOn()) return
      const indexes = batch.filter((index) => !isSet(this.#written, index))
      const ids = indexes.map((index) => chunkAt(this.#manifest, index) as ChunkId)
      const isStored = await toPromise<boolean[]>((done) => chunks.has(ids, done))
      for (const [at, index] of indexes.entries()) {
        if (!isStored[at] || isSet(this.#written, index)) continue
        if (!goesOn()) return
        if (copied++ % ROOM_CHUNKS === 0) await keepReserve(dirname(this.#partial))
        const id = ids[at] as ChunkId
        const frame = await toPromise<Uint8Array>((done) => chunks.read(id, done, 'any'))
        await this.#put(index, id, [frame]).finally(() => giveBack(frame))
      }
    }
  }

  /** Verifies a chunk and writes it into the file. Returns the size of its frame. */
  async #put(index: number, id: ChunkId, frames: Chain, isSample = false): Promise<number> {
    const chunkBytes = chunkLength(this.#manifest, index)
    const position = index * this.#manifest.chunkBytes
    const { chain, transfer } = movable(frames)
    const chunk = { file: this.#file.fd, id, chain, chunkBytes, position, isSample }
    const landed = await this.#held.workers.inWorker('land', chunk, transfer)
    if (landed === undefined) throw new GodwitError({ code: 'CHUNK_CORRUPT', chunk: id, from: 'its source' })
    this.#list?.set(index, landed.fingerprints)
    if (!isSet(this.#written, index)) this.#writtenCount++
    set(this.#written, index)
    return landed.frameBytes
  }
}
