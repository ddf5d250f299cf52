/**
 * Makes missing block lists of complete images, and removes the lists of deleted images.
 *
 *   idle ──LISTING_MS, or an image was stored──▶ searching ──▶ reading chunk after chunk ──▶ list on disk ──▶ searching
 *
 * What an image shares with a listed one, as a disk does with itself a minute ago, is copied from that list.
 *
 * Images of recovery points get none: a list takes 1.5 MiB for each GiB, and the next point needs none (bases.ts).
 *
 * An import, a merge and the capture for a move make the list themselves. This file handles images from other peers, and lost lists.
 * It makes one list at a time, with LISTING_AT_ONCE chunks in progress and at LISTING_BYTES_PER_SECOND, unless a
 * download waits. An incomplete image is tried again when it is reported as stored, or after LISTING_AGAIN_MS.
 */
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

/** Enough to keep both cores busy while frames are read. */
const LISTING_AT_ONCE = 4

/** Images that are looked at in one turn: a few milliseconds. */
const SEARCHED_IMAGES = 8_192

/** Images that get no list; and those of them whose list is removed, if they have one. */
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
  /** Images whose list failed, with the time of the next attempt: at most one for each manifest. */
  readonly #retryAtMs = new Map<ImageId, number>()
  /** Images that may lack a list, the next one last. */
  #candidates: ImageId[] = []
  /** Downloads that wait for the lists: they are made without pauses. */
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

  /** An image is complete. */
  imageStored(image: ImageId): void {
    this.#retryAtMs.delete(image)
    this.#candidates.push(image)
    this.#makeNext()
  }

  /** Calls `done` when no list is missing that can be made, and makes them without pauses until then. */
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
          if (!made.ok) return fail()
          draft.set(index, made.value)
          const pauseMs = (LISTING_AT_ONCE * frame.length * 1000) / LISTING_BYTES_PER_SECOND
          clock.after(this.#waiting.length > 0 ? 0 : pauseMs, next)
        })
      })
    }
    next()
  }
}
