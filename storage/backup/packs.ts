/**
 * Reads and writes blobs in packs. Each pack begins with the table of its blobs. pack-index.ts finds the pack that
 * holds a blob.
 */
import { mapAtOnce } from '../files/system/at-once.ts'
import { u32 } from '../../protocols/big-endian.ts'
import { free } from '../../protocols/buffers.ts'
import { type Blob, IS_PATCH, type Pack } from './blob-table.ts'
import { damaged, type Range } from './objects.ts'
import type { Index } from './pack-index.ts'
import { randomName, type Repository } from './repository.ts'

export type Reader = {
  readonly repository: Repository
  readonly index: Index
  /** A callback for each blob that fails its integrity check. */
  readonly onChanged?: (blob: Blob) => void
}

/**
 * The target size of a pack, an object of the backup repository that holds many blobs. Three packs are in memory while
 * one is written, and a terabyte makes 131,072 objects.
 */
const PACK_BYTES = 8 * 1024 ** 2
/** The most blobs in a pack. The limit is needed because a chunk that is nearly all zeros takes only 50 bytes. */
const PACK_BLOBS = 8_192
export const INDEX_BYTES = 8 * 1024 ** 2
export const ID_BYTES = 16
/**
 * The largest gap between blobs that one request spans. Reading this many unwanted bytes is cheaper than another
 * request.
 */
const GAP_BYTES = 256 * 1024

export const packName = (id: string): string => `packs/${id.slice(0, 2)}/${id}`
export const suspectName = (id: string): string => `damaged/${id}`

/**
 * Returns the id of the base chunk of a patch (a chunk stored as its differences from that base), or `undefined` if the
 * blob is not a patch.
 */
export const baseIdOf = ({ blobs }: Index, { base }: Blob): Buffer | undefined =>
  base === undefined ? undefined : blobs.at(base).id

const labelOf = (id: Buffer, base: Buffer | undefined): string =>
  id.toString('hex') + (base?.toString('hex') ?? '')

/** Writes index objects with the tables of `packs`, and returns the number of bytes written. */
export async function writeIndex(
  { objects, sealer }: Repository,
  packs: readonly Pick<Pack, 'id' | 'table'>[],
): Promise<number> {
  let parts: Buffer[] = []
  let bytes: number = 0
  let written: number = 0
  for (const [number, { id, table }] of packs.entries()) {
    if (table !== undefined)
      parts.push(Buffer.from(id, 'hex'), u32(table.length), table.subarray(0, table.length))
    bytes += table?.length ?? 0
    if (bytes === 0 || (bytes < INDEX_BYTES && number < packs.length - 1)) continue
    const name = `index/${randomName()}`
    const sealed = sealer.seal(name, Buffer.concat(parts))
    await objects.put(name, sealed)
    ;[parts, bytes, written] = [[], 0, written + sealed.length]
  }
  return written
}

/** A blob with its content. `frame` is `undefined` if the blob is damaged or missing. */
type Read = { readonly blob: Blob; readonly frame: Buffer | undefined }

/** Reads blobs in the order of pack and offset. Neighbouring blobs are read with one request. */
export async function* readBlobs(
  { objects, sealer }: Repository,
  index: Index,
  blobs: readonly Blob[],
): AsyncGenerator<Read[]> {
  const runs: { blobs: Blob[]; pack: number; range: Range }[] = []
  for (const blob of blobs.toSorted((a, b) => a.pack - b.pack || a.start - b.start)) {
    const last = runs.at(-1)
    if (last?.pack === blob.pack && blob.start <= last.range.start + last.range.length + GAP_BYTES) {
      last.blobs.push(blob)
      last.range = { start: last.range.start, length: blob.start + blob.length - last.range.start }
    } else runs.push({ blobs: [blob], pack: blob.pack, range: blob })
  }
  while (runs.length > 0) {
    let bytes = 0
    const end = runs.findIndex(({ range }, at) => (bytes += range.length) > 2 * PACK_BYTES && at > 0)
    yield* await mapAtOnce(runs.splice(0, end === -1 ? runs.length : end), async (run) => {
      const content = await objects.get(packName((index.packs[run.pack] as Pack).id), run.range)
      return run.blobs.map((blob) => {
        const at = blob.start - run.range.start
        const label = labelOf(blob.id, baseIdOf(index, blob))
        const frame = content && sealer.open(label, content.subarray(at, at + blob.length))
        return { blob, frame }
      })
    })
  }
}

/** Collects blobs into packs, and writes one pack while the next fills. Each written pack is read back and compared. */
export class Packer {
  readonly written: Pack[] = []
  readonly #repository: Repository
  #entries: Buffer[] = []
  #sealed: Buffer[] = []
  #bytes = 0
  #writing: Promise<void> = Promise.resolve()

  constructor(repository: Repository) {
    this.#repository = repository
  }

  /**
   * Adds a blob to the current pack.
   * @param base The id of the chunk against which `frame` is a patch.
   */
  async add(id: Buffer, frame: Uint8Array, base?: Buffer): Promise<void> {
    const sealed = this.#repository.sealer.seal(labelOf(id, base), frame)
    this.#entries.push(
      Buffer.concat(base ? [id, u32(IS_PATCH + sealed.length), base] : [id, u32(sealed.length)]),
    )
    this.#sealed.push(sealed)
    this.#bytes += sealed.length
    if (this.#bytes >= PACK_BYTES || this.#sealed.length >= PACK_BLOBS) await this.#close()
  }

  async finish(): Promise<void> {
    await this.#close()
    await this.#writing
  }

  /**
   * Waits for the pack file that is being written, and ignores its error. Call it after a failure, because nothing may
   * be written once the lock on the backup repository is released.
   */
  settled(): Promise<void> {
    return this.#writing.catch(() => {})
  }

  async #close(): Promise<void> {
    if (this.#sealed.length === 0) return
    const id = randomName()
    const table = Buffer.concat(this.#entries)
    const head = this.#repository.sealer.seal(packName(id), table)
    const content = Buffer.concat([u32(head.length), head, ...this.#sealed])
    this.#sealed.forEach(free)
    ;[this.#entries, this.#sealed, this.#bytes] = [[], [], 0]
    await this.#writing
    this.#writing = this.#write({ id, bytes: content.length, isSuspect: false, table }, content)
    void this.settled()
  }

  async #write(pack: Pack, content: Buffer): Promise<void> {
    const { objects } = this.#repository
    const name = packName(pack.id)
    await objects.put(name, content)
    if ((await objects.get(name))?.equals(content) !== true) {
      await objects.remove(name)
      throw damaged(objects.place, `${name} has changed right after it was written`)
    }
    this.written.push(pack)
  }
}
