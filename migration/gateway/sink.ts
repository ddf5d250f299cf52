/**
 * Stores the chunks of an image from outside the mesh. A raw image goes straight into the chunk store. One that has to
 * be converted (qcow2) goes into a sparse file, which the ordinary import reads and which is deleted afterwards. Both
 * continue after an interruption, once the entries in the ledger of received chunks are verified.
 */
import { hash } from 'node:crypto'
import { type FileHandle, open } from 'node:fs/promises'
import { join } from 'node:path'
import { CHUNK_BYTES } from '../../protocols/limits.ts'
import { pack, unpackSync } from '../../storage/images/chunk-content.ts'
import { chunkLength } from '../../storage/images/manifest.ts'
import { CHUNKS, Ledger } from './ledger.ts'
import { type ThreadCalls, ownCopy } from '../../storage/files/workers/thread-calls.ts'
import { isZeros } from '../../storage/zeros.ts'
import { writeAt } from '../../storage/files/system/full-writes.ts'

export type Sink = {
  readonly kind: 'store' | 'file'
  readonly bytes: number
  /** Size of the content that the chunk store did not have. */
  readonly newBytes: number
  isHere(index: number): boolean
  put(index: number, content: Uint8Array): Promise<void>
  /** Returns a chunk's content, or undefined if the chunk is missing. */
  get(index: number): Promise<Uint8Array | undefined>
  /** Returns the hashes of all chunks, in the format of `Ledger.hashes`. */
  hashes(): Uint8Array<ArrayBuffer>
  close(): Promise<void>
}

/** The most ids in one look-up in the chunk store. */
const LOOKUP_IDS = 4_096
/**
 * The number of unpacked chunks to cache. A piece is read in blocks of 16 KiB, usually from a chunk that was read
 * recently.
 */
const RECENT_MAX = 32

const lengthOf = (bytes: number, index: number): number =>
  chunkLength({ bytes, chunkBytes: CHUNK_BYTES }, index)
const sha256 = (content: Uint8Array): Buffer => hash('sha256', content, 'buffer')
const ZEROS = Buffer.alloc(CHUNK_BYTES)

/**
 * Opens a sink that writes an imported image to the chunk store. Its ledger of received chunks is in `folder`, which
 * holds only this image.
 */
export async function openStoreSink(folder: string, bytes: number, calls: ThreadCalls): Promise<Sink> {
  const ledger = await Ledger.open(join(folder, CHUNKS), bytes)
  await removeMissing(ledger, calls)
  const recent = new Map<number, Uint8Array>()
  let newBytes = 0
  return {
    kind: 'store',
    bytes,
    get newBytes() {
      return newBytes
    },
    isHere: (index) => ledger.isHere(index),
    hashes: () => ledger.hashes(),
    close: () => ledger.close(),
    async put(index, content) {
      if (isZeros(content)) return ledger.set(index, 'zeros')
      const id = sha256(content)
      const [held] = await calls.call<boolean[]>('has', [id.toString('hex')])
      if (held !== true) {
        const frame = ownCopy(pack(content))
        const chunk = { id: id.toString('hex'), frame: frame.bytes, bytes: content.length }
        await calls.call('write', chunk, frame.transfer)
        newBytes += content.length
      }
      await ledger.set(index, id)
    },
    async get(index) {
      const entry = ledger.at(index)
      const length = lengthOf(bytes, index)
      if (entry === 'absent') return undefined
      if (entry === 'zeros') return ZEROS.subarray(0, length)
      const known = recent.get(index)
      if (known !== undefined) return known
      const id = Buffer.from(entry).toString('hex')
      const content = unpackSync(id, await calls.call<Uint8Array>('read', id), length)
      if (content === undefined) return undefined
      recent.set(index, content)
      for (const [oldest] of recent) if (recent.size > RECENT_MAX) recent.delete(oldest)
      return content
    },
  }
}

/** Removes from the import's ledger of received chunks every chunk that the store does not have. */
async function removeMissing(ledger: Ledger, calls: ThreadCalls): Promise<void> {
  for (let from = 0; from < ledger.chunks; from += LOOKUP_IDS) {
    const stored: { index: number; id: string }[] = []
    for (let index = from; index < Math.min(from + LOOKUP_IDS, ledger.chunks); index++) {
      const entry = ledger.at(index)
      if (typeof entry !== 'string') stored.push({ index, id: Buffer.from(entry).toString('hex') })
    }
    if (stored.length === 0) continue
    const held = await calls.call<boolean[]>(
      'has',
      stored.map(({ id }) => id),
    )
    for (const [i, { index }] of stored.entries()) if (held[i] !== true) await ledger.set(index, 'absent')
  }
}

/** Opens a sink that writes to the sparse file `content` in `folder`. */
export async function openFileSink(folder: string, bytes: number): Promise<Sink> {
  const ledger = await Ledger.open(join(folder, CHUNKS), bytes)
  const file = await openSparse(join(folder, CONTENT), bytes)
  const read = async (index: number): Promise<Uint8Array> => {
    const content = Buffer.alloc(lengthOf(bytes, index))
    await file.read(content, 0, content.length, index * CHUNK_BYTES)
    return content
  }
  for (let index = 0; index < ledger.chunks; index++) {
    const entry = ledger.at(index)
    if (typeof entry !== 'string' && !sha256(await read(index)).equals(entry))
      await ledger.set(index, 'absent')
  }
  return {
    kind: 'file',
    bytes,
    newBytes: 0,
    isHere: (index) => ledger.isHere(index),
    hashes: () => ledger.hashes(),
    async put(index, content) {
      if (isZeros(content)) return ledger.set(index, 'zeros')
      await writeAt(file, content, index * CHUNK_BYTES)
      await ledger.set(index, sha256(content))
    },
    get: async (index) => (ledger.isHere(index) ? read(index) : undefined),
    async close() {
      await file.close()
      await ledger.close()
    },
  }
}

export const CONTENT = 'content'

async function openSparse(path: string, bytes: number): Promise<FileHandle> {
  const made = await open(path, 'a')
  await made.close()
  const file = await open(path, 'r+')
  await file.truncate(bytes)
  return file
}
