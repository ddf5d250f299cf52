/**
 * Pending imports of images from outside the mesh, each in a folder with its ledger (ledger.ts). Their chunks are
 * protected from garbage collection, although no manifest names them, until ABANDONED_MS after the last chunk arrived,
 * or until an operator prunes them.
 */
import { existsSync } from 'node:fs'
import { readdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { elapsedMs } from '../../protocols/dates.ts'
import { withoutSecrets } from '../../protocols/url-secrets.ts'
import { roomOf } from '../../storage/files/system/sparse-files.ts'
import { toPromise } from '../../storage/images/answer-promise.ts'
import { ChunkNames } from '../../storage/images/chunk-names.ts'
import type { ChunkStore } from '../../storage/images/chunk-store.ts'
import { HASH_BYTES } from '../../storage/images/manifest.ts'
import type { UnfinishedImport } from '../torrent/gateway.ts'
import { SOURCE } from './intake.ts'
import { CHUNKS, readEntries } from './ledger.ts'
import { CONTENT } from './sink.ts'

/**
 * The time without a new chunk after which an import is deleted. An operator who returns after a week can still resume
 * it.
 */
const ABANDONED_MS = 7 * 24 * 3_600_000

export class PendingImports {
  readonly folder: string
  readonly #isRunning: (path: string) => boolean

  /** `isInHand` returns whether a running import writes to the given folder. */
  constructor(folder: string, isInHand: (path: string) => boolean) {
    this.folder = folder
    this.#isRunning = isInHand
  }

  /**
   * Marks the chunks of all imports except those in `without` as live for garbage collection. Deletes abandoned imports
   * first.
   */
  async mark(marked: ChunkNames, without: ReadonlySet<string>): Promise<void> {
    for (const id of await readdir(this.folder)) {
      const path = join(this.folder, id)
      const changed = await Promise.all([path, join(path, CHUNKS)].map(changedMs))
      if (elapsedMs(Math.max(...changed), Date.now()) > ABANDONED_MS) await this.delete(id)
      if (!without.has(id))
        for await (const hashes of readEntries(join(path, CHUNKS))) marked.addHashes(hashes)
    }
  }

  /** Lists the interrupted imports that have received some data. */
  async unfinished(chunks: Pick<ChunkStore, 'sizes'>, counted?: ChunkNames): Promise<UnfinishedImport[]> {
    const found: UnfinishedImport[] = []
    for (const id of await readdir(this.folder)) {
      const path = join(this.folder, id)
      if (this.#isRunning(path) || !existsSync(join(path, CHUNKS))) continue
      // Older releases store the address of an import's source with its secrets, so the secrets are removed on reading.
      const source = withoutSecrets(await readFile(join(path, SOURCE), 'utf8').catch(() => id))
      const fileBytes = await stat(join(path, CONTENT)).then(roomOf, () => 0)
      found.push({
        id,
        source,
        fileBytes,
        storeBytes: await storeBytesOf(join(path, CHUNKS), chunks, counted),
      })
    }
    return found
  }

  /** Deletes an import, unless it is running; its chunks become garbage. */
  async delete(id: string): Promise<void> {
    const path = join(this.folder, id)
    if (!this.#isRunning(path)) await rm(path, { recursive: true, force: true })
  }
}

async function storeBytesOf(
  ledger: string,
  chunks: Pick<ChunkStore, 'sizes'>,
  seen = new ChunkNames(),
): Promise<number> {
  let bytes = 0
  for await (const hashes of readEntries(ledger)) {
    const ids: string[] = []
    for (let at = 0; at < hashes.length; at += HASH_BYTES) {
      const id = Buffer.from(hashes.subarray(at, at + HASH_BYTES)).toString('hex')
      if (seen.has(id)) continue
      seen.add(id)
      ids.push(id)
    }
    for (const each of await toPromise<number[]>((done) => chunks.sizes(ids, done))) bytes += each
  }
  return bytes
}

/** Returns a file's modification time, or 0 if the file is missing. */
const changedMs = (path: string): Promise<number> =>
  stat(path).then(
    ({ mtimeMs }) => mtimeMs,
    () => 0,
  )
