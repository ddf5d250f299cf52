/** Downloads images from other peers: one image for an operator, or the images of a VM one after the other. */
import type { ImageId, PeerId } from '../../protocols/ids.ts'
import { addCosts, type Cost, fetchedBytesOf, NO_COST } from '../../protocols/move/messages.ts'
import { type Done, ok } from '../../protocols/outcome.ts'
import type { DownloadRequest } from '../../migration/swarm/download-requests.ts'
import type { SwarmPorts } from '../../migration/swarm/ports.ts'
import { BLANK } from '../../storage/images/blank.ts'
import { LinkSpeeds } from './link-speeds.ts'
import { openSwarm, type Swarm } from '../../migration/swarm/swarm.ts'
import { inOrder } from '../base/tasks.ts'

type Wanted = {
  readonly images: readonly {
    readonly image: ImageId
    readonly bytes: number
    readonly only?: 'manifest'
    /** The same disk in an earlier point that this peer holds: only the differences are fetched and stored. */
    readonly like?: ImageId | undefined
  }[]
  /** Peers that hold them, which are asked first. */
  readonly holders?: readonly PeerId[]
  readonly bytesPerSecond?: number | undefined
  /** A guest is off until they are here. */
  readonly isUrgent?: boolean
  readonly purpose?: DownloadRequest['purpose']
}

/** Fetches images from peers that hold their chunks. */
export type Pull = (wanted: Wanted, onCost: (cost: Cost) => void, done: Done<Cost>) => { cancel(): void }

export class Downloads {
  readonly #ports: SwarmPorts
  readonly #swarm: Swarm
  readonly #sources: () => readonly PeerId[]
  readonly #isSameSite: (peer: PeerId) => boolean
  readonly speeds: LinkSpeeds
  /** The pulls in progress. */
  readonly #pulls = new Set<Wanted['images']>()

  /** @param sources Peers to ask for any image, the nearest first. */
  constructor(ports: SwarmPorts, sources: () => readonly PeerId[], isSameSite: (peer: PeerId) => boolean) {
    this.#ports = ports
    this.#swarm = openSwarm(ports)
    this.#sources = sources
    this.#isSameSite = isSameSite
    this.speeds = new LinkSpeeds(ports)
  }

  /** Several images, one after the other. Their costs are added up. */
  readonly pull: Pull = ({ images, holders = [], bytesPerSecond, isUrgent, purpose }, onCost, done) => {
    const totalBytes = images.reduce((sum, { bytes }) => sum + bytes, 0)
    let cost: Cost = { ...NO_COST, totalBytes }
    let cancel = (): void => {}
    const fetch = (image: (typeof images)[number], next: Done<void>): void => {
      if (image.image === BLANK.image) {
        cost = addProgress(cost, { ...NO_COST, doneBytes: image.bytes, totalBytes: image.bytes })
        return this.#ports.manifests.put(BLANK, next)
      }
      const terms = {
        sources: holders,
        bytesPerSecond,
        isUrgent,
        purpose,
        like: image.like,
        ...(image.only && { only: image.only }),
      }
      const download = this.download(image.image, terms, {
        onProgress: (progress) => onCost(addProgress(cost, progress)),
        done: (outcome) => {
          if (!outcome.ok) return next(outcome)
          const { dedupBytes, compressedBytes, wireBytes, sources } = outcome.value.report
          const whole = { doneBytes: image.bytes, totalBytes: image.bytes }
          cost = addProgress(cost, { ...whole, dedupBytes, compressedBytes, wireBytes, sources })
          onCost(cost)
          next(ok(undefined))
        },
      })
      cancel = () => download.cancel()
    }
    const own = [...images]
    this.#pulls.add(own)
    inOrder(images, fetch, (fetched) => {
      this.#pulls.delete(own)
      done(fetched.ok ? ok(cost) : fetched)
    })
    return { cancel: () => cancel() }
  }

  /** One image, from `sources` first; with `exclusive` from no other peer. */
  readonly download = (
    image: ImageId,
    {
      sources,
      ...terms
    }: Pick<
      DownloadRequest,
      'sources' | 'exclusive' | 'only' | 'like' | 'bytesPerSecond' | 'isUrgent' | 'purpose'
    >,
    on: Pick<DownloadRequest, 'onProgress' | 'done'>,
  ): { cancel(): void } => {
    const others = terms.exclusive === true ? [] : this.#sources().filter((peer) => !sources.includes(peer))
    const { clock } = this.#ports
    const startedMs = clock.nowMs()
    const done: DownloadRequest['done'] = (outcome) => {
      // A limit says nothing about the link.
      if (outcome.ok && terms.bytesPerSecond === undefined)
        this.speeds.note(outcome.value.report, clock.nowMs() - startedMs)
      on.done(outcome)
    }
    const peers = { sources: [...sources, ...others], isSameSite: this.#isSameSite }
    return this.#swarm.download({ image, ...terms, ...peers, ...on, done })
  }

  /** Images that are being pulled as changes of earlier ones. */
  derived(): ImageId[] {
    return [...this.#pulls].flat().flatMap(({ image, like }) => (like === undefined ? [] : [image]))
  }

  /** The store has lost chunks of this image. */
  damaged(image: ImageId): void {
    this.#swarm.damaged(image)
  }

  stop(): void {
    this.#swarm.stop()
  }
}

/** `totalBytes` covers all images from the start, so it is not added. */
const addProgress = (cost: Cost, progress: Cost): Cost => ({
  ...addCosts(cost, { ...progress, fetchedBytes: fetchedBytesOf(progress) }),
  totalBytes: cost.totalBytes,
})
