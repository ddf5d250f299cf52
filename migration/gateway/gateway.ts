/**
 * Implements the port migration/torrent/gateway.ts. Each import runs in a thread of its own, and all published images
 * share one: data from outside never reaches the event loop on which Raft runs. When a thread hangs or dies its import
 * fails; the publishing thread restarts with all of its images.
 */
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { failureOf, GodwitError } from '../../protocols/errors.ts'
import type { ChunkId } from '../../protocols/ids.ts'
import type { Shaper } from '../../protocols/libp2p/shaper.ts'
import { CHUNK_BYTES, OUTSIDE_IMPORTS_MAX } from '../../protocols/limits.ts'
import { type Done, failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { bucket } from '../../protocols/rate/bucket.ts'
import { CAP_BURST_MS } from '../../protocols/rate/caps.ts'
import { writeWhole } from '../../storage/files/system/durable.ts'
import { sendFile } from '../../storage/files/import/pipe-source.ts'
import { answer, toPromise } from '../../storage/images/answer-promise.ts'
import type { ChunkStore, ManifestDraft, ManifestStore } from '../../storage/images/chunk-store.ts'
import type { Hold } from '../../storage/images/chunks-in-use.ts'
import type { ImageFormat } from '../../storage/images/image-reader.ts'
import { chunkAt, dataBytesOf, HASH_BYTES, type Manifest } from '../../storage/images/manifest.ts'
import { GROUP_CHUNKS, groupCount } from '../../storage/images/merkle.ts'
import { shownPath } from '../../storage/pipe-path.ts'
import { sourceKind } from '../torrent/source.ts'
import { withoutSecrets } from '../../protocols/url-secrets.ts'
import type { ImportedImage, FetchFigures, FetchTerms, Gateway } from '../torrent/gateway.ts'
import { capHandlers } from '../../storage/files/import/outside-rate.ts'
import { PendingImports } from './pending-imports.ts'
import type { FetchedFile } from './intake.ts'
import { type Handlers, ownCopy } from '../../storage/files/workers/thread-calls.ts'
import type { Thread } from '../../storage/files/workers/thread.ts'
import type { PieceHashes } from './piece-hashes.ts'
import { Publisher } from './publisher.ts'
import { startGatewayThread } from './gateway-thread.ts'
import type { Fetch, Hash } from './thread.ts'

export type GatewayPorts = {
  readonly chunks: ChunkStore
  readonly manifests: ManifestStore
  /** The torrent piece hashes that were computed during imports of local files. */
  readonly pieces: Pick<PieceHashes, 'of'>
  /** The traffic shaper, which applies the rate limits that all bulk transfers share. */
  readonly shaper: Pick<Shaper, 'bucketsOf' | 'wait'>
  /** Imports a local file. It is used for downloaded images that have to be converted. */
  readonly importFile: (
    path: string,
    format: ImageFormat | 'auto',
    onProgress: (doneBytes: number, totalBytes: number) => void,
    done: Done<ImportedImage>,
    terms: Pick<FetchTerms, 'container' | 'file'> & { readonly label: string },
  ) => { cancel(): void }
}

/**
 * Opens the gateway that imports and publishes images. It has exclusive use of `folder`. Long: it defines all methods
 * of one interface, which share the gateway's threads.
 */
export async function openGateway(
  folder: string,
  ports: GatewayPorts,
): Promise<Gateway & { close(): Promise<void> }> {
  const claimed = new Set<string>()
  const pending = new PendingImports(join(folder, 'coming'), (path) => claimed.has(path))
  const published = join(folder, 'published')
  await mkdir(pending.folder, { recursive: true })
  await mkdir(published, { recursive: true })
  const threads = new Set<Thread>()
  const publisher = new Publisher(
    (image, index) => chunkOf(ports.chunks, image, index),
    capHandlers(ports.shaper),
  )
  const torrentOf = (infoHash: string): string => join(published, `${infoHash}.torrent`)

  const run = <T>(done: Done<T>, handlers: Handlers, work: (thread: Thread) => Promise<T>) => {
    const thread = startGatewayThread(handlers)
    threads.add(thread)
    const ended = (outcome: Outcome<T>): void => {
      threads.delete(thread)
      void thread.end(new Error('it has ended'))
      done(outcome)
    }
    work(thread).then(
      (value) => ended(ok(value)),
      (error: unknown) => ended(failed(failureOf(error))),
    )
    return thread
  }

  return {
    fetch(terms, onProgress, done) {
      if (threads.size >= OUTSIDE_IMPORTS_MAX) {
        answer(done, () => Promise.reject(busy()))
        return { cancel: () => {} }
      }
      const hold = ports.chunks.hold()
      const ownFolders = new Set<string>()
      const ended: Done<ImportedImage> = (outcome) => {
        hold.release()
        for (const each of ownFolders) claimed.delete(each)
        done(outcome)
      }
      let cancelFile = (): void => {}
      const { bytesPerSecond: rate } = terms
      const source = shownPath(terms.source)
      const ownBuckets = rate === undefined ? [] : [bucket(rate / 1_000, CAP_BURST_MS)]
      const handlers = {
        ...fetchHandlers(ports.chunks, onProgress),
        ...claimHandlers(claimed, ownFolders, source),
        ...capHandlers(ports.shaper, ownBuckets),
      }
      const thread = run(ended, handlers, async ({ calls }) => {
        const arrived = await calls.call<FetchedFile>('fetch', {
          ...terms,
          folder: pending.folder,
        } satisfies Fetch)
        const removeFolder = (): Promise<void> => rm(dirname(arrived.path), { recursive: true, force: true })
        try {
          const fetched =
            arrived.kind === 'store'
              ? await storeManifest(arrived, ports, hold)
              : await toPromise<ImportedImage>((then) => {
                  const figures = (doneBytes: number, totalBytes: number): void =>
                    onProgress({ phase: 'importing', doneBytes, totalBytes, wireBytes: 0, sources: 0 })
                  const named = {
                    label: withoutSecrets(source),
                    file: isArchive(source) ? terms.file : '',
                    container: terms.container,
                  }
                  const importing = ports.importFile(arrived.path, terms.format, figures, then, named)
                  cancelFile = () => importing.cancel()
                })
          await removeFolder()
          return fetched
        } catch (error) {
          // A file that is not a valid image is deleted, because a later attempt could not use it either.
          if (failureOf(error).code === 'IMAGE_INVALID') await removeFolder()
          throw error
        }
      })
      return {
        cancel: () => {
          cancelFile()
          void thread.end(cancelled(terms))
        },
      }
    },

    hash(manifest, pieceBytes, onProgress, done) {
      const { image, bytes, chunkBytes } = manifest
      const handlers: Handlers = {
        chunk: ({ index }: { index: number }) => chunkOf(ports.chunks, manifest, index),
        progress: ({ doneBytes, totalBytes }: FetchFigures) => {
          onProgress(doneBytes, totalBytes)
          return {}
        },
      }
      const cancelled = new GodwitError({ code: 'CANCELLED', what: 'hashing' })
      let isCancelled = false
      let cancel = (): void => void (isCancelled = true)
      void ports.pieces.of(manifest, pieceBytes).then((kept) => {
        if (isCancelled) return done(failed(cancelled.failure))
        if (kept !== undefined) return done(ok(kept))
        const thread = run<Uint8Array>(done, handlers, ({ calls }) =>
          calls.call('hash', { image, bytes, chunkBytes, pieceBytes } satisfies Hash),
        )
        cancel = () => void thread.end(cancelled)
      })
      return { cancel: () => cancel() }
    },

    serve: (terms, done) => answer(done, () => publisher.add(terms)),
    unserve: (infoHash, done) => answer(done, () => publisher.remove(infoHash)),
    publications: (done) => answer(done, () => publisher.figures()),

    saveTorrent: (infoHash, torrent, path, done) =>
      answer(done, async () => {
        await writeWhole(torrentOf(infoHash), (file) => file.writeFile(torrent))
        if (path !== '' && !(await sendFile(path, torrent))) await writeFile(path, torrent)
      }),
    readTorrent: (infoHash, done) => answer(done, () => readFile(torrentOf(infoHash))),
    deleteTorrent: (infoHash, done) => answer(done, () => rm(torrentOf(infoHash), { force: true })),

    mark: (marked, without, done) => answer(done, () => pending.mark(marked, without)),
    unfinished: (done, counted) => answer(done, () => pending.unfinished(ports.chunks, counted)),
    deleteUnfinished: (id, done) => answer(done, () => pending.delete(id)),

    async close() {
      const why = new GodwitError({ code: 'CANCELLED', what: 'what the gateway did' })
      await Promise.all([...[...threads].map((thread) => thread.end(why)), publisher.close()])
    },
  }
}

/**
 * Returns whether the option `file` selects a member of an archive. For a torrent, the option has already selected a
 * file of the torrent.
 */
const isArchive = (source: string): boolean => sourceKind(source) === 'url'

const busy = (): GodwitError =>
  new GodwitError({
    code: 'PEER_BUSY',
    peer: 'this peer',
    what: `${OUTSIDE_IMPORTS_MAX} imports from outside`,
  })
const cancelled = ({ source }: FetchTerms): GodwitError =>
  new GodwitError({ code: 'CANCELLED', what: `the import of ${shownPath(source).slice(0, 100)}` })

function fetchHandlers(chunks: ChunkStore, onProgress: (figures: FetchFigures) => void): Handlers {
  return {
    has: async (ids: ChunkId[]) => ({ value: await toPromise<boolean[]>((done) => chunks.has(ids, done)) }),
    read: async (id: ChunkId) => {
      const { bytes, transfer } = ownCopy(await toPromise<Uint8Array>((done) => chunks.read(id, done)))
      return { value: bytes, transfer }
    },
    write: async ({ id, frame, bytes }: { id: ChunkId; frame: Uint8Array; bytes: number }) => {
      await toPromise<void>((done) => chunks.write(id, frame, bytes, done))
      return {}
    },
    progress: (figures: FetchFigures) => {
      onProgress(figures)
      return {}
    },
  }
}

/** A thread claims the folder of its image before it writes there, so that two imports never share one. */
const claimHandlers = (claimed: Set<string>, ownFolders: Set<string>, source: string): Handlers => ({
  claim: (folder: string) => {
    if (claimed.has(folder) && !ownFolders.has(folder))
      throw new GodwitError({ code: 'BUSY', vm: source.slice(0, 100), by: 'another import of the same' })
    claimed.add(folder)
    ownFolders.add(folder)
    return {}
  },
})

/** Reads a chunk as the answer to a thread's call. The answer is empty for a chunk of zeros. */
async function chunkOf(chunks: ChunkStore, manifest: Manifest, index: number) {
  const id = chunkAt(manifest, index)
  if (id === undefined) return {}
  const { bytes, transfer } = ownCopy(await toPromise<Uint8Array>((done) => chunks.read(id, done)))
  return { value: { id, frame: bytes }, transfer }
}

async function storeManifest(
  { bytes, hashes, newBytes }: FetchedFile,
  { chunks, manifests }: GatewayPorts,
  hold: Hold,
): Promise<ImportedImage> {
  await toPromise<void>((done) => chunks.sync(done, hold))
  const size = { bytes, chunkBytes: CHUNK_BYTES }
  const draft = await toPromise<ManifestDraft>((done) => manifests.begin(size, undefined, done))
  try {
    for (let group = 0; group < groupCount(size); group++) {
      const first = group * GROUP_CHUNKS
      draft.set(first, hashes.subarray(first * HASH_BYTES, (first + GROUP_CHUNKS) * HASH_BYTES))
      await setImmediate()
    }
  } catch (error) {
    draft.drop()
    throw error
  }
  const manifest = await toPromise<Manifest>((done) => draft.finish(done))
  return { manifest, dataBytes: dataBytesOf(manifest), newBytes }
}
