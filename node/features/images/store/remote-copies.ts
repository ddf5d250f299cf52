/**
 * Finds out which other peers hold a complete copy of an image, before this peer deletes its own.
 *
 *   A lists the image as being deleted
 *     ── image.vouch ──▶ B answers yes if it has the image completely on disk, and does not list it
 *   A deletes the image within CONFIRM_COPY_MS of asking, or not at all, and then removes it from its list
 *
 * Invariant: peers that delete the same image at the same time never delete all copies. The one that listed the image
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
import type { Done } from '../../../../protocols/outcome.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { missingOf } from '../../../../migration/availability/missing-chunks.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import { all, oneByOne } from '../../../base/tasks.ts'
import type { Answer } from '../../../rpc/operations.ts'
import type { Rpc } from '../../../rpc/rpc.ts'

type Ports = {
  readonly clock: Clock
  readonly chunks: Pick<ChunkStore, 'has' | 'hold' | 'sync'>
  readonly manifests: Pick<ManifestStore, 'get' | 'has'>
}

/** For each image a peer that holds a complete copy, and until when this peer may rely on that. */
export type ConfirmedCopies = ReadonlyMap<ImageId, { readonly peer: PeerId; readonly untilMs: number }>

export class RemoteCopies {
  readonly #ports: Ports
  readonly #rpc: Pick<Rpc, 'call'>
  readonly #deleting = new Set<ImageId>()

  constructor(ports: Ports, rpc: Pick<Rpc, 'call'>) {
    this.#ports = ports
    this.#rpc = rpc
  }

  /** Lists an image as being deleted; false when another deletion has listed it. */
  beginDeletion(image: ImageId): boolean {
    if (this.#deleting.has(image)) return false
    this.#deleting.add(image)
    return true
  }

  /** The image is deleted, or stays. */
  endDeletion(image: ImageId): void {
    this.#deleting.delete(image)
  }

  /** Asks all peers at once. @param peers Those most likely to hold the images first. */
  find(images: readonly ImageId[], peers: readonly PeerId[], done: (copies: ConfirmedCopies) => void): void {
    const copies = new Map<ImageId, { peer: PeerId; untilMs: number }>()
    const batches: ImageId[][] = []
    for (let at = 0; at < images.length; at += CONFIRM_COPY_IMAGES_MAX)
      batches.push(images.slice(at, at + CONFIRM_COPY_IMAGES_MAX))
    const untilMs = this.#ports.clock.nowMs() + CONFIRM_COPY_MS
    const requests = peers
      .slice(0, CONFIRM_COPY_PEERS_MAX)
      .flatMap((peer) => batches.map((batch) => ({ peer, batch })))
    const ask = ({ peer, batch }: (typeof requests)[number], next: () => void): void => {
      const answered: Done<Answer<'image.vouch'>> = (outcome) => {
        if (outcome.ok)
          for (const [index, image] of batch.entries())
            if (outcome.value.held[index] === true && !copies.has(image)) copies.set(image, { peer, untilMs })
        next()
      }
      this.#rpc.call(peer, 'image.vouch', { images: batch }, answered, { timeoutMs: CONFIRM_COPY_WAIT_MS })
    }
    all(requests, ask, () => done(copies))
  }

  /** Answers another peer that wants to delete these images: which of them this peer holds, complete and synced. */
  answer(images: readonly ImageId[], done: Done<{ held: boolean[] }>): void {
    // With the hold, chunks that are checked now are not collected, and `sync` fails if one of them turns out to be
    // lost.
    const hold = this.#ports.chunks.hold()
    const answer = (complete: boolean[]): void =>
      this.#ports.chunks.sync((outcome) => {
        hold.release()
        const held = images.map(
          (image, index) =>
            outcome.ok && complete[index] === true && this.#hasManifest(image) && !this.#deleting.has(image),
        )
        done(ok({ held }))
      }, hold)
    oneByOne<ImageId, boolean>(images, (image, next) => this.#checkComplete(image, next), answer)
  }

  #hasManifest(image: ImageId): boolean {
    return this.#ports.manifests.has(image)
  }

  #checkComplete(image: ImageId, done: (isComplete: boolean) => void): void {
    const { chunks, manifests } = this.#ports
    manifests.get(image, (manifest) => {
      if (!manifest.ok) return done(false)
      missingOf(manifest.value, chunks, (missing) => done(missing.ok && missing.value.count === 0))
    })
  }
}
