/**
 * Pending imports from outside, each in a folder with its ledger (ledger.ts). Their chunks are protected from garbage
 * collection, although no manifest names them, until ABANDONED_MS after the last chunk arrived, or until an operator
 * prunes them.
 */
import { existsSync } from 'node:fs'
import { readdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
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

/** Long enough for an operator who returns after a week. */
const ABANDONED_MS = 7 * 24 * 3_600_000

export class PendingImports {
  readonly folder: string
  readonly #isRunning: (path: string) => boolean

  /** `isRunning`: whether an import writes to the folder. */
  constructor(folder: string, isInHand: (path: string) => boolean) {
    this.folder = folder
    this.#isRunning = isInHand
  }

  /** Marks the chunks of all imports except those in `without`; deletes abandoned imports first. */
  async mark(marked: ChunkNames, without: ReadonlySet<string>): Promise<void> {
    for (const id of await readdir(this.folder)) {
      const path = join(this.folder, id)
      const changed = await Promise.all([path, join(path, CHUNKS)].map(changedMs))
      if (Date.now() - Math.max(...changed) > ABANDONED_MS) await this.delete(id)
      if (!without.has(id))
        for await (const hashes of readEntries(join(path, CHUNKS))) marked.addHashes(hashes)
    }
  }

  /** Interrupted imports that have received something. */
  async unfinished(chunks: Pick<ChunkStore, 'sizes'>, counted?: ChunkNames): Promise<UnfinishedImport[]> {
    const found: UnfinishedImport[] = []
    for (const id of await readdir(this.folder)) {
      const path = join(this.folder, id)
      if (this.#isRunning(path) || !existsSync(join(path, CHUNKS))) continue
      // Earlier versions stored the source with its secrets.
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

/** 0 for a missing file. */
const changedMs = (path: string): Promise<number> =>
  stat(path).then(
    ({ mtimeMs }) => mtimeMs,
    () => 0,
  )
