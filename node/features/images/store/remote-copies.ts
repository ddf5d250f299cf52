/**
 * Finds out which other peers hold a complete copy of an image, before this peer deletes its own.
 *
 *   A lists the image as being deleted
 *     ── image.vouch ──▶ B answers yes if it has the image completely on disk, and does not list it
 *   A deletes the image within CONFIRM_COPY_MS of asking, or not at all, and then removes it from its list
 *
 * Invariant: peers that delete the same image at the same time never delete all copies. The peer that listed the image
 * last gets no yes from the others, which had listed or deleted it before, so it keeps its copy.
 *
 * A missing or unreadable answer counts as no. The list is in memory: after a crash, a peer either still has the image,
 * or has deleted it and answers no.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import type { ImageId, PeerId } from '../../../../protocols/ids.ts'
import {
  CONFIRM_COPY_IMAGES_MAX,
  CONFIRM_COPY_MS,
  CONFIRM_COPY_PEERS_MAX,
  CONFIRM_COPY_WAIT_MS,
} from '../../../../protocols/limits.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import { attempt, parallel, type Routine, waitFor } from '../../../base/routine.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import { ask } from '../../../toolkit/ask.ts'
import { isWholeImage } from './stored-chunks.ts'

type Ports = {
  readonly clock: Clock
  readonly chunks: Pick<ChunkStore, 'has' | 'hold' | 'sync'>
  readonly manifests: Pick<ManifestStore, 'get' | 'has'>
}

/** Maps each image to a peer that holds a complete copy, and to the time until which this peer may rely on that copy. */
export type ConfirmedCopies = ReadonlyMap<ImageId, { readonly peer: PeerId; readonly untilMs: number }>

export class RemoteCopies {
  readonly #ports: Ports
  readonly #rpc: Pick<Rpc, 'call'>
  readonly #deleting = new Set<ImageId>()

  constructor(ports: Ports, rpc: Pick<Rpc, 'call'>) {
    this.#ports = ports
    this.#rpc = rpc
  }

  /** Lists an image as being deleted. Returns false if another deletion has already listed the image. */
  beginDeletion(image: ImageId): boolean {
    if (this.#deleting.has(image)) return false
    this.#deleting.add(image)
    return true
  }

  /** Removes an image from the list of deletions in progress, whether or not it was deleted. */
  endDeletion(image: ImageId): void {
    this.#deleting.delete(image)
  }

  /**
   * Asks the peers in parallel which of the images they hold completely.
   * @param peers The peers to ask, the most likely holders first.
   */
  *confirm(images: readonly ImageId[], peers: readonly PeerId[]): Routine<ConfirmedCopies> {
    const rpc = this.#rpc
    const copies = new Map<ImageId, { peer: PeerId; untilMs: number }>()
    const batches: ImageId[][] = []
    for (let at = 0; at < images.length; at += CONFIRM_COPY_IMAGES_MAX)
      batches.push(images.slice(at, at + CONFIRM_COPY_IMAGES_MAX))
    const untilMs = this.#ports.clock.nowMs() + CONFIRM_COPY_MS
    const requests = peers
      .slice(0, CONFIRM_COPY_PEERS_MAX)
      .flatMap((peer) => batches.map((batch) => ({ peer, batch })))
    yield* parallel(requests, function* ({ peer, batch }) {
      const options = { timeoutMs: CONFIRM_COPY_WAIT_MS }
      const answer = yield* attempt(ask({ rpc }, peer, 'image.vouch', { images: batch }, options))
      if (!answer.ok) return
      for (const [index, image] of batch.entries())
        if (answer.value.held[index] === true && !copies.has(image)) copies.set(image, { peer, untilMs })
    })
    return copies
  }

  /** Returns whether this peer has every chunk of these images, synced to its disk. */
  *holdsAll(images: readonly ImageId[]): Routine<boolean> {
    const { held } = yield* this.answer(images)
    return held.every(Boolean)
  }

  /** Tells a peer that wants to delete these images which of them this peer holds, complete and synced to disk. */
  *answer(images: readonly ImageId[]): Routine<{ held: boolean[] }> {
    const { chunks, manifests } = this.#ports
    // While this hold on the chunk store lasts, the chunks that are checked are safe from garbage collection, and
    // `sync` fails if one of them turns out to be lost.
    const hold = chunks.hold()
    try {
      const complete: boolean[] = []
      for (const image of images) complete.push(yield* isWholeImage(this.#ports, image))
      const synced = yield* attempt(waitFor((done) => chunks.sync(done, hold)))
      const isHeld = (image: ImageId, index: number): boolean =>
        synced.ok && complete[index] === true && manifests.has(image) && !this.#deleting.has(image)
      return { held: images.map(isHeld) }
    } finally {
      hold.release()
    }
  }
}
