/**
 * Makes missing block lists of complete images, and removes the lists of deleted images.
 *
 *   idle ──LISTING_MS, or an image was stored──▶ searching ──▶ reading chunk after chunk ──▶ list on disk ──▶ searching
 *
 * If an image shares chunks with an image that has a list, such as the same disk a minute earlier, their fingerprints
 * are copied from that list.
 *
 * Images of recovery points get no list: a list takes 1.5 MiB for each GiB, and the next point needs none (bases.ts).
 *
 * An import, a merge, the capture for a move and a landing make the list themselves. This file handles images from other peers,
 * and lost lists. It makes one list at a time, with LISTING_AT_ONCE chunks in progress and at LISTING_BYTES_PER_SECOND,
 * unless a download waits. An incomplete image is tried again when it is reported as stored, or after LISTING_AGAIN_MS.
 */
import { giveBack } from '../../protocols/buffers.ts'
import type { Clock } from '../../protocols/clock.ts'
import type { ImageId } from '../../protocols/ids.ts'
import {
  BLOCK_LIST_BLOCKS_MAX,
  LISTING_AGAIN_MS,
  LISTING_BYTES_PER_SECOND,
  LISTING_MS,
} from '../../protocols/limits.ts'
import { Tasks } from '../../protocols/tasks.ts'
import type { BlockLists, ListDraft } from '../../storage/images/block-lists.ts'
import type { BlockWork } from '../../storage/images/block-work.ts'
import type { ChunkStore, ManifestStore } from '../../storage/images/chunk-store.ts'
import { BLOCK_BYTES } from '../../storage/images/fingerprint.ts'
import { copySharedChunks } from '../../storage/images/list-copy.ts'
import { chunkCount, type Manifest, nextReadable, readableChunkAt } from '../../storage/images/manifest.ts'
import { readChunk } from './chunk-reads.ts'
import { findSimilar } from './similar-images.ts'

/** The number of chunks that are fingerprinted at once. It is enough to keep two cores busy while frames are read. */
const LISTING_AT_ONCE = 4

/**
 * The number of images that are checked for a missing list of block fingerprints in one turn of the event loop, which
 * takes a few milliseconds.
 */
const SEARCHED_IMAGES = 8_192

/**
 * `isUnwanted` selects the images that get no block list. `isOutdated` selects the unwanted images whose existing list
 * is removed.
 */
export type Exempt = { isUnwanted(image: ImageId): boolean; isOutdated(image: ImageId): boolean }

export type ListUpkeepPorts = {
  readonly clock: Clock
  readonly chunks: Pick<ChunkStore, 'read'>
  readonly manifests: Pick<ManifestStore, 'list' | 'get' | 'has'>
  readonly lists: BlockLists
  readonly work: BlockWork
  readonly exempt?: () => Exempt
}

export class ListUpkeep {
  readonly #ports: ListUpkeepPorts
  /**
   * The time of the next attempt for each image whose list of block fingerprints could not be made. There is at most
   * one entry for each manifest.
   */
  readonly #retryAtMs = new Map<ImageId, number>()
  /** A stack of the images that may lack a block list. */
  #candidates: ImageId[] = []
  /**
   * The callbacks of downloads that wait for block lists. While any download waits, lists are made without a rate
   * limit.
   */
  #waiting: (() => void)[] = []
  #busy = false
  readonly #tasks: Tasks

  constructor(ports: ListUpkeepPorts) {
    this.#tasks = new Tasks(ports.clock)
    this.#ports = ports
  }

  start(): void {
    this.#tasks.every(LISTING_MS, () => this.#searchAll())
  }

  /** Schedules making the list of block fingerprints for an image that has just become complete. */
  imageStored(image: ImageId): void {
    this.#retryAtMs.delete(image)
    this.#candidates.push(image)
    this.#makeNext()
  }

  /**
   * Makes all missing block lists (the fingerprints of an image's blocks) that can be made, without a rate limit, and
   * then calls `done`.
   */
  hurry(done: () => void): void {
    this.#searchAll()
    if (this.#busy) this.#waiting.push(done)
    else this.#ports.clock.after(0, done)
  }

  stop(): void {
    this.#tasks.stop()
  }

  #searchAll(): void {
    this.#candidates = this.#ports.manifests.list().reverse()
    this.#makeNext()
  }

  #makeNext(): void {
    if (this.#busy || this.#tasks.isStopped) return
    const { clock, lists, manifests } = this.#ports
    const listed = new Set(lists.list())
    const exempt = this.#ports.exempt?.()
    for (const image of listed) {
      if (manifests.has(image) && exempt?.isOutdated(image) !== true) continue
      listed.delete(image)
      lists.remove(image, () => {})
    }
    for (const image of this.#retryAtMs.keys()) if (!manifests.has(image)) this.#retryAtMs.delete(image)
    const nowMs = clock.nowMs()
    const needsList = (image: ImageId): boolean =>
      !listed.has(image) &&
      exempt?.isUnwanted(image) !== true &&
      manifests.has(image) &&
      (this.#retryAtMs.get(image) ?? 0) <= nowMs
    const searched = this.#candidates.splice(-SEARCHED_IMAGES).filter(needsList)
    const next = searched.pop()
    this.#candidates.push(...searched)
    if (next === undefined && this.#candidates.length === 0) {
      for (const done of this.#waiting.splice(0)) done()
      return
    }
    this.#busy = true
    const finish = (isListed: boolean): void => {
      if (isListed && next !== undefined) this.#retryAtMs.delete(next)
      this.#busy = false
      this.#makeNext()
    }
    if (next === undefined) return void clock.after(0, () => finish(false))
    this.#retryAtMs.set(next, nowMs + LISTING_AGAIN_MS)
    manifests.get(next, (outcome) => {
      if (!outcome.ok || outcome.value.bytes > BLOCK_LIST_BLOCKS_MAX * BLOCK_BYTES) finish(false)
      else
        findSimilar(manifests, outcome.value, [...listed], (similar) =>
          this.#makeList(outcome.value, similar, finish),
        )
    })
  }

  #makeList(manifest: Manifest, similar: Manifest | undefined, done: (listed: boolean) => void): void {
    const draft = this.#ports.lists.draft(manifest.chunkBytes)
    const isCopied = new Uint8Array(chunkCount(manifest))
    const readRest = (): void => this.#readChunks(manifest, isCopied, draft, done)
    if (similar === undefined) return readRest()
    const pause = (resume: () => void): void =>
      void this.#ports.clock.after(0, () => (this.#tasks.isStopped ? readRest() : resume()))
    const onCopied = (index: number): void => void (isCopied[index] = 1)
    copySharedChunks(this.#ports.lists, { draft, listed: similar, manifest, onCopied, pause }, readRest)
  }

  #readChunks(
    manifest: Manifest,
    isCopied: Uint8Array,
    draft: ListDraft,
    done: (listed: boolean) => void,
  ): void {
    const { chunks, clock, work } = this.#ports
    const count = isCopied.length
    const at = { index: 0, inProgress: 1, failed: false }
    const next = (): void => {
      at.inProgress--
      while (!at.failed && !this.#tasks.isStopped && at.inProgress < LISTING_AT_ONCE) {
        at.index = nextReadable(manifest, at.index)
        if (at.index >= count) break
        start(at.index++)
      }
      if (at.inProgress > 0) return
      if (!at.failed && !this.#tasks.isStopped) return draft.finish(manifest, (finished) => done(finished.ok))
      draft.drop()
      done(false)
    }
    const start = (index: number): void => {
      const id = isCopied[index] === 1 ? undefined : readableChunkAt(manifest, index)
      if (id === undefined) return
      at.inProgress++
      const fail = (): void => {
        at.failed = true
        next()
      }
      readChunk(chunks, id, (read) => {
        if (!read.ok) return fail()
        const { frame } = read.value
        work.fingerprints({ id, frame }, (made) => {
          const pauseMs = (LISTING_AT_ONCE * frame.length * 1000) / LISTING_BYTES_PER_SECOND
          giveBack(frame)
          if (!made.ok) return fail()
          draft.set(index, made.value)
          clock.after(this.#waiting.length > 0 ? 0 : pauseMs, next)
        })
      })
    }
    next()
  }
}
