/**
 * Records on disk which chunks of an image from outside are here, by their SHA-256, so that an interrupted import can
 * continue. An entry is written after its chunk is stored, and verified before it is used again.
 *
 *   'GWOUTSD1', u64 size of the image, 16 zeros;
 *   then 32 bytes for each chunk: zeros while it is missing, ff for a chunk of zeros
 */
import { existsSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { CHUNK_BYTES } from '../../protocols/limits.ts'
import { chunkCount, HASH_BYTES } from '../../storage/images/manifest.ts'
import { writeAt } from '../../storage/files/system/full-writes.ts'

/** The name of the file in an import's folder that records the received chunks. */
export const CHUNKS = 'chunks'

const MAGIC = 'GWOUTSD1'
const HEAD_BYTES = 32
/**
 * The size of one read of the ledger, the file that records which chunks an import has received. It is a multiple of
 * the size of an entry.
 */
const READ_BYTES = 64 * 1024
const ABSENT = Buffer.alloc(HASH_BYTES)
const ZEROS = Buffer.alloc(HASH_BYTES, 0xff)

export type Entry = 'absent' | 'zeros' | Uint8Array

export class Ledger {
  readonly bytes: number
  readonly chunks: number
  readonly #file: FileHandle
  readonly #hashes: Buffer

  private constructor(file: FileHandle, bytes: number, hashes: Buffer) {
    this.#file = file
    this.bytes = bytes
    this.chunks = hashes.length / HASH_BYTES
    this.#hashes = hashes
  }

  /** Opens an import's existing record of received chunks for an image of this size, or makes an empty one. */
  static async open(path: string, bytes: number): Promise<Ledger> {
    const hashes = Buffer.alloc(chunkCount({ bytes, chunkBytes: CHUNK_BYTES }) * HASH_BYTES)
    const file = await open(path, 'a+').then(async (made) => {
      await made.close()
      return open(path, 'r+')
    })
    const head = Buffer.alloc(HEAD_BYTES)
    head.write(MAGIC, 'latin1')
    head.writeBigUInt64BE(BigInt(bytes), 8)
    const found = Buffer.alloc(HEAD_BYTES)
    await file.read(found, 0, HEAD_BYTES, 0)
    if (found.equals(head)) await file.read(hashes, 0, hashes.length, HEAD_BYTES)
    else {
      await file.truncate(0)
      await writeAt(file, head, 0)
    }
    return new Ledger(file, bytes, hashes)
  }

  at(index: number): Entry {
    const entry = this.#hashes.subarray(index * HASH_BYTES, (index + 1) * HASH_BYTES)
    if (entry.equals(ABSENT)) return 'absent'
    return entry.equals(ZEROS) ? 'zeros' : entry
  }

  isHere(index: number): boolean {
    return this.at(index) !== 'absent'
  }

  async set(index: number, entry: Entry): Promise<void> {
    const bytes = entry === 'absent' ? ABSENT : entry === 'zeros' ? ZEROS : entry
    this.#hashes.set(bytes, index * HASH_BYTES)
    await writeAt(this.#file, bytes, HEAD_BYTES + index * HASH_BYTES)
  }

  /**
   * Returns the chunk hashes for the image's manifest, with a hash of zeros for a chunk of zeros. Every chunk must be
   * stored.
   */
  hashes(): Uint8Array<ArrayBuffer> {
    const hashes = new Uint8Array(this.#hashes)
    for (let index = 0; index < this.chunks; index++)
      if (this.at(index) === 'zeros') hashes.fill(0, index * HASH_BYTES, (index + 1) * HASH_BYTES)
    return hashes
  }

  close(): Promise<void> {
    return this.#file.close()
  }
}

/**
 * Reads the entries of an import's ledger, the file with the hashes of the chunks received so far, in parts. Yields
 * nothing if there is no ledger.
 */
export async function* readEntries(path: string): AsyncGenerator<Uint8Array> {
  if (!existsSync(path)) return
  const file = await open(path)
  try {
    for (let at = HEAD_BYTES; ;) {
      const part = Buffer.alloc(READ_BYTES)
      const { bytesRead } = await file.read(part, 0, part.length, at)
      const whole = bytesRead - (bytesRead % HASH_BYTES)
      if (whole === 0) return
      yield part.subarray(0, whole)
      at += whole
    }
  } finally {
    await file.close()
  }
}
