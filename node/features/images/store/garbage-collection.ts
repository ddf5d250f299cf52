/**
 * Deletes chunks that no manifest and no unfinished import refers to. The chunk store runs one collection at a time, so
 * further collections are queued. The daily collection takes hours. It is cancelled as soon as another collection is
 * queued, because an operator or a download is waiting for the queued collection.
 */
import { COLLECT_LIVE_MAX, PRUNE_BYTES_PER_SECOND } from '../../../../protocols/limits.ts'
import type { ChunkNames } from '../../../../storage/images/chunk-names.ts'
import type { ChunkStore, Collected, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import { markChunks } from '../../../../storage/images/mark.ts'
import type { Gateway } from '../../../../migration/torrent/gateway.ts'
import type { Done } from '../../../../protocols/outcome.ts'

type Options = {
  readonly liveMax: number
  readonly bytesPerSecondMax: number
  /**
   * Whether to also rewrite chunks with an old encryption key, and chunks in the files of deleted disks (`Collection`
   * in storage/images/chunk-store.ts).
   */
  readonly renew?: boolean
  /** Whether this garbage collection of chunks ends with CANCELLED when another collection is queued. */
  readonly yields?: boolean
  /**
   * Makes the garbage collection a dry run, which counts what would be deleted if these images and unfinished imports
   * did not exist.
   */
  readonly dryRunWithout?: ReadonlySet<string>
}

type Ports = {
  readonly chunks: Pick<ChunkStore, 'collect'>
  readonly manifests: ManifestStore
  readonly gateway: Pick<Gateway, 'mark'>
}

export class GarbageCollection {
  readonly #ports: Ports
  readonly #waiting: (() => void)[] = []
  #running = false
  /**
   * Whether an image was deleted, or `freeSpace` has failed, since the last background collection began
   * (store-maintenance.ts).
   */
  hasGarbage = false

  constructor(ports: Ports) {
    this.#ports = ports
  }

  collect({ dryRunWithout, yields = false, ...rest }: Options, done: Done<Collected>): void {
    const run = (): void => {
      this.#running = true
      const mark = (marked: Done<ChunkNames>): void => this.mark(dryRunWithout, marked)
      const isCancelled = (): boolean => yields && this.#waiting.length > 0
      const terms = { mark, ...rest, isCancelled, dryRun: dryRunWithout !== undefined }
      this.#ports.chunks.collect(terms, (outcome) => {
        this.#running = false
        done(outcome)
        // The next queued garbage collection starts unless the callback `done` has already started one.
        if (!this.#running) this.#waiting.shift()?.()
      })
    }
    if (this.#running) this.#waiting.push(run)
    else run()
  }

  /**
   * Collects garbage at full speed. It is called after a failed import or download, and when a reservation waits for
   * space.
   */
  freeSpace(done: () => void): void {
    this.collect({ liveMax: COLLECT_LIVE_MAX, bytesPerSecondMax: PRUNE_BYTES_PER_SECOND }, ({ ok }) => {
      this.hasGarbage ||= !ok
      done()
    })
  }

  /** Collects the names of all chunks that are referred to, except by the images and unfinished imports in `without`. */
  mark(without: ReadonlySet<string> | undefined, done: Done<ChunkNames>): void {
    const { gateway, manifests } = this.#ports
    const addImports: Done<ChunkNames> = (named) => {
      if (!named.ok) return done(named)
      gateway.mark(named.value, without ?? new Set(), (marked) => done(marked.ok ? named : marked))
    }
    markChunks(manifests, addImports, without)
  }
}
