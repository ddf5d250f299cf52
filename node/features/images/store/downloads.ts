/** Downloads images from other peers: one image for an operator, or the images of a VM one after the other. */
import type { ImageId, PeerId } from '../../../../protocols/ids.ts'
import { addCosts, type Cost, fetchedBytesOf, NO_COST } from '../../../../protocols/move/messages.ts'
import { type Done, ok } from '../../../../protocols/outcome.ts'
import type { DownloadRequest, Result } from '../../../../migration/swarm/download-requests.ts'
import type { SwarmPorts } from '../../../../migration/swarm/ports.ts'
import { BLANK } from '../../../../storage/images/blank.ts'
import { cancellable, type Routine, Runner, waitFor } from '../../../base/routine.ts'
import { LinkSpeeds } from './link-speeds.ts'
import { openSwarm, type Swarm } from '../../../../migration/swarm/swarm.ts'
import type { Progress } from '../../../../migration/swarm/progress.ts'
import type { Attempt, Budgets, OnWait } from '../../../observation/budgets.ts'

type Wanted = {
  readonly images: readonly {
    readonly image: ImageId
    readonly bytes: number
    readonly only?: 'manifest'
    /**
     * The image of the same disk in an earlier recovery point that this peer holds. Only the differences are fetched
     * and stored.
     */
    readonly like?: ImageId | undefined
  }[]
  /** The peers that are known to hold the images. They are asked first. */
  readonly holders?: readonly PeerId[]
  readonly bytesPerSecond?: number | undefined
  /** Whether a guest stays off until the images have arrived. */
  readonly isUrgent?: boolean
  readonly purpose?: DownloadRequest['purpose']
  readonly lane?: DownloadRequest['lane']
  readonly land?: DownloadRequest['land']
  /**
   * With this callback, the download waits when a traffic budget is used up. Without it, the download fails with
   * BUDGET_SPENT.
   */
  readonly onWait?: OnWait | undefined
}

type Callbacks = Pick<DownloadRequest, 'onProgress' | 'done'>
type DownloadOptions = Omit<DownloadRequest, keyof Callbacks | 'image' | 'isSameSite'>

/** Fetches images from peers that hold their chunks. */
export type Pull = (wanted: Wanted, onCost: (cost: Cost) => void, done: Done<Cost>) => { cancel(): void }

export class Downloads {
  readonly #ports: SwarmPorts
  /** Runs the image downloads. The runner is never stopped, so that every download reports its end. */
  readonly #runner: Runner
  readonly #swarm: Swarm
  readonly #sources: () => readonly PeerId[]
  readonly #isSameSite: (peer: PeerId) => boolean
  readonly #budgets: Budgets
  readonly speeds: LinkSpeeds
  /** The pulls in progress. */
  readonly #pulls = new Set<Wanted['images']>()

  /** @param sources Peers to ask for any image, the nearest first. */
  constructor(
    ports: SwarmPorts,
    sources: () => readonly PeerId[],
    isSameSite: (peer: PeerId) => boolean,
    budgets: Budgets,
  ) {
    this.#budgets = budgets
    this.#ports = ports
    this.#runner = new Runner(ports.clock)
    this.#swarm = openSwarm(ports)
    this.#sources = sources
    this.#isSameSite = isSameSite
    this.speeds = new LinkSpeeds(ports)
  }

  /** Downloads several images one after the other, and adds up their costs. */
  readonly pull: Pull = (wanted, onCost, done) => {
    const images = [...wanted.images]
    const controller = new AbortController()
    this.#pulls.add(images)
    this.#runner.run(this.#pull({ ...wanted, images }, onCost, controller.signal), (outcome) => {
      this.#pulls.delete(images)
      done(outcome)
    })
    return { cancel: () => controller.abort() }
  };

  *#pull(wanted: Wanted, onCost: (cost: Cost) => void, signal: AbortSignal): Routine<Cost> {
    const { images, holders = [], bytesPerSecond, onWait, isUrgent, land, lane, purpose } = wanted
    let cost: Cost = { ...NO_COST, totalBytes: images.reduce((sum, { bytes }) => sum + bytes, 0) }
    const onProgress: Callbacks['onProgress'] = (progress) => onCost(addProgress(cost, progress))
    for (const { bytes, image, like, only } of images) {
      const whole = { doneBytes: bytes, totalBytes: bytes }
      if (image === BLANK.image) {
        cost = addProgress(cost, { ...NO_COST, ...whole })
        yield* waitFor((done) => this.#ports.manifests.put(BLANK, done))
        continue
      }
      const terms = {
        sources: holders,
        bytesPerSecond,
        isUrgent,
        land,
        lane,
        purpose,
        onWait,
        like,
        ...(only && { only }),
      }
      const { report } = yield* cancellable<Result>(signal, (done) =>
        this.download(image, terms, { onProgress, done }),
      )
      const { dedupBytes, compressedBytes, wireBytes, sources } = report
      cost = addProgress(cost, { ...whole, dedupBytes, compressedBytes, wireBytes, sources })
      onCost(cost)
    }
    return cost
  }

  /** Downloads one image, asking `sources` first. With `exclusive`, no other peer is asked. */
  readonly download = (image: ImageId, terms: DownloadOptions, on: Callbacks): { cancel(): void } => {
    if (terms.onWait === undefined) return this.#attempt(image, terms, on)
    let counted = { dedupBytes: 0, compressedBytes: 0, wireBytes: 0 }
    const attempt: Attempt<Result> = (done) => {
      const earlier = counted
      const inAll = <T extends Pick<Progress, keyof typeof earlier>>(now: T): T => ({
        ...now,
        dedupBytes: Math.max(earlier.dedupBytes, now.dedupBytes),
        compressedBytes: earlier.compressedBytes + now.compressedBytes,
        wireBytes: earlier.wireBytes + now.wireBytes,
      })
      return this.#attempt(image, terms, {
        onProgress: (progress) => on.onProgress((counted = inAll(progress))),
        done: (outcome) =>
          done(outcome.ok ? ok({ ...outcome.value, report: inAll(outcome.value.report) }) : outcome),
      })
    }
    return this.#budgets.persist(attempt, terms.onWait, on.done)
  }

  #attempt(image: ImageId, { sources, ...terms }: DownloadOptions, on: Callbacks): { cancel(): void } {
    // Peers behind a used-up traffic budget make the download wait, so they are added only if they are likely to be
    // needed for the image.
    const needsOtherSites =
      (sources.length === 0 || terms.onWait !== undefined) && this.#budgets.spent() !== undefined
    const isOther = (peer: PeerId): boolean =>
      !sources.includes(peer) && (needsOtherSites || this.#budgets.spentOn(peer) === undefined)
    const others = terms.exclusive === true ? [] : this.#sources().filter(isOther)
    const { clock } = this.#ports
    let startedMs = clock.nowMs()
    const onBegin = (): void => void (startedMs = clock.nowMs())
    const done: DownloadRequest['done'] = (outcome) => {
      // A download with a bandwidth limit does not show the speed of the link, so it is not recorded.
      if (outcome.ok && terms.bytesPerSecond === undefined)
        this.speeds.note(outcome.value.report, clock.nowMs() - startedMs)
      on.done(outcome)
    }
    const peers = { sources: [...sources, ...others], isSameSite: this.#isSameSite }
    return this.#swarm.download({ image, ...terms, ...peers, ...on, onBegin, done })
  }

  /** Returns the images that are being pulled as differences from earlier images. */
  derived(): ImageId[] {
    return [...this.#pulls].flat().flatMap(({ image, like }) => (like === undefined ? [] : [image]))
  }

  /** Fetches these chunks of a running download before all others, because a guest waits for them. */
  hurry(image: ImageId, indexes: readonly number[]): void {
    this.#swarm.hurry(image, indexes)
  }

  /** Tells the swarm that the store has lost chunks of this image. */
  damaged(image: ImageId): void {
    this.#swarm.damaged(image)
  }

  stop(): void {
    this.#swarm.stop()
  }
}

/**
 * Adds the progress of one image to the cost of a pull. `totalBytes` covers all images from the start, so it is not
 * added.
 */
const addProgress = (cost: Cost, progress: Cost): Cost => ({
  ...addCosts(cost, { ...progress, fetchedBytes: fetchedBytesOf(progress) }),
  totalBytes: cost.totalBytes,
})
