/**
 * Blobs in packs: finding, reading and writing them. Each pack begins with the table of its blobs. Index objects repeat the tables of many
 * packs to save requests, and nothing depends on them: a pack that no index has is read itself, and one that is gone counts as gone.
 */
import { HASH_BYTES } from '../images/merkle.ts'
import { type Blob, BlobTable } from './blob-table.ts'
import { damaged, ifDamaged, mapAtOnce, type Range } from './objects.ts'
import { randomName, type Repository } from './repository.ts'

/** `isSuspect`: it was found damaged, so new backups use nothing of it. `table`: absent if it cannot be read. */
export type Pack = {
  readonly id: string
  readonly bytes: number
  readonly isSuspect: boolean
  table?: Buffer
}

export type Index = {
  readonly blobs: BlobTable
  /** The rows from this one on need a suspect pack. */
  readonly soundRows: number
  readonly packs: Pack[]
  /** Names of the index objects. */
  readonly objects: readonly string[]
  /** Packs that no index object has. */
  readonly unindexed: readonly Pack[]
}

export type Reader = {
  readonly repository: Repository
  readonly index: Index
  /** Called with each blob that has changed. */
  readonly onChanged?: (blob: Blob) => void
}

/** Three are in memory while one is written. A terabyte makes 131,072 objects. */
const PACK_BYTES = 8 * 1024 ** 2
/** Chunks that are nearly all zeros take 50 bytes. */
const PACK_BLOBS = 8_192
const INDEX_BYTES = 8 * 1024 ** 2
const ID_BYTES = 16
/** Of a table: the id of a blob, and its sealed length. The id of its base follows if the length has the bit IS_PATCH. */
const ENTRY_BYTES = HASH_BYTES + 4
const IS_PATCH = 2 ** 31
/** Reading this much that is not wanted is cheaper than another request. */
const GAP_BYTES = 256 * 1024

const PACK = /^packs\/[0-9a-f]{2}\/([0-9a-f]{32})$/
const INDEX = /^index\/[0-9a-f]{32}$/

export const packName = (id: string): string => `packs/${id.slice(0, 2)}/${id}`
export const suspectName = (id: string): string => `damaged/${id}`

export async function readIndex(repository: Repository): Promise<Index> {
  const { objects, sealer } = repository
  const [files, indexes, marks] = await Promise.all([
    objects.list('packs/'),
    objects.list('index/'),
    objects.list('damaged/'),
  ])
  const suspects = new Set(marks.map(({ name }) => name))
  const byId = new Map<string, Pack>()
  for (const { bytes, name } of files) {
    const id = PACK.exec(name)?.[1]
    if (id !== undefined) byId.set(id, { id, bytes, isSuspect: suspects.has(suspectName(id)) })
  }
  const names = indexes.flatMap(({ name }) => (INDEX.test(name) ? [name] : []))
  await mapAtOnce(names, async (name) => {
    const sealed = await objects.get(name).catch(ifDamaged)
    const content = (sealed && sealer.open(name, sealed)) ?? Buffer.alloc(0)
    for (let at = 0; at + ID_BYTES + 4 <= content.length;) {
      const pack = byId.get(content.toString('hex', at, at + ID_BYTES))
      const start = at + ID_BYTES + 4
      at = start + content.readUInt32BE(start - 4)
      if (pack !== undefined) pack.table = content.subarray(start, at)
    }
  })
  const packs = [...byId.values()]
  const unindexed = packs.filter(({ table }) => table === undefined)
  await mapAtOnce(unindexed, (pack) => readTable(repository, pack))
  const blobs = new BlobTable()
  const waiting = addBlobs(repository, blobs, packs, false, [])
  const soundRows = blobs.size
  addBlobs(repository, blobs, packs, true, waiting)
  return { blobs, soundRows, packs, objects: names, unindexed }
}

/** A patch: its pack, the place of its entry in the table, and its start. */
type Waiting = readonly [pack: number, at: number, start: number]

/**
 * Of two places of a blob the first counts. Whole blobs come first, and a patch only after its base. So no chain is a circle, although two
 * hosts may have patched two chunks against each other, and a patch without a base counts as missing. So does what a pack has lost because
 * it was cut short.
 *
 * @returns the patches that have no base.
 */
function addBlobs(
  { sealer }: Repository,
  blobs: BlobTable,
  packs: readonly Pack[],
  ofSuspects: boolean,
  earlier: readonly Waiting[],
): Waiting[] {
  let waiting = [...earlier]
  for (const [pack, { bytes, isSuspect, table }] of packs.entries()) {
    if (table === undefined || isSuspect !== ofSuspects) continue
    for (let [at, start] = [0, 4 + table.length + sealer.addedBytes]; at + ENTRY_BYTES <= table.length;) {
      const { base, id, length } = entryAt(table, at)
      if (start + length > bytes) break
      if (base === undefined) blobs.add({ id, pack, start, length })
      else waiting.push([pack, at, start])
      at += ENTRY_BYTES + (base?.length ?? 0)
      start += length
    }
  }
  for (let before = Infinity; waiting.length < before;) {
    before = waiting.length
    waiting = waiting.filter(([pack, at, start]) => {
      const entry = entryAt(packs[pack]?.table as Buffer, at)
      const base = blobs.find(entry.base as Buffer)
      if (base !== -1) blobs.add({ ...entry, pack, start, base })
      return base === -1
    })
  }
  return waiting
}

function entryAt(table: Buffer, at: number): { id: Buffer; length: number; base: Buffer | undefined } {
  const field = table.readUInt32BE(at + HASH_BYTES)
  const base = field < IS_PATCH ? undefined : table.subarray(at + ENTRY_BYTES, at + ENTRY_BYTES + HASH_BYTES)
  return { id: table.subarray(at, at + HASH_BYTES), length: field % IS_PATCH, base }
}

/** Undefined for a whole blob. */
export const baseIdOf = ({ blobs }: Index, { base }: Blob): Buffer | undefined =>
  base === undefined ? undefined : blobs.at(base).id

const labelOf = (id: Buffer, base: Buffer | undefined): string =>
  id.toString('hex') + (base?.toString('hex') ?? '')

async function readTable({ objects, sealer }: Repository, pack: Pack): Promise<void> {
  const name = packName(pack.id)
  const head = pack.bytes < 4 ? undefined : await objects.get(name, { start: 0, length: 4 })
  const length = head?.length === 4 ? head.readUInt32BE(0) : 0
  if (length === 0 || length > Math.min(INDEX_BYTES, pack.bytes - 4)) return
  const sealed = await objects.get(name, { start: 4, length })
  const table = sealed && sealer.open(name, sealed)
  if (table !== undefined) pack.table = table
}

/** @returns the bytes that it has written. */
export async function writeIndex({ objects, sealer }: Repository, packs: readonly Pack[]): Promise<number> {
  let [parts, bytes, written]: [Buffer[], number, number] = [[], 0, 0]
  for (const [number, { id, table }] of packs.entries()) {
    if (table !== undefined) parts.push(Buffer.from(id, 'hex'), u32(table.length), table)
    bytes += table?.length ?? 0
    if (bytes === 0 || (bytes < INDEX_BYTES && number < packs.length - 1)) continue
    const name = `index/${randomName()}`
    const sealed = sealer.seal(name, Buffer.concat(parts))
    await objects.put(name, sealed)
    ;[parts, bytes, written] = [[], 0, written + sealed.length]
  }
  return written
}

/** `frame`: undefined if the blob has changed. */
type Read = { readonly blob: Blob; readonly frame: Buffer | undefined }

/** Reads blobs in the order of their places, neighbours with one request. */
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

/** Fills packs, and writes one while the next fills. Each is read back and compared. */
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

  /** @param base The id of the chunk against which `frame` is a patch. */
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

  /** After a failure: nothing may be written once the lock is released. */
  settled(): Promise<void> {
    return this.#writing.catch(() => {})
  }

  async #close(): Promise<void> {
    if (this.#sealed.length === 0) return
    const id = randomName()
    const table = Buffer.concat(this.#entries)
    const head = this.#repository.sealer.seal(packName(id), table)
    const content = Buffer.concat([u32(head.length), head, ...this.#sealed])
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

function u32(value: number): Buffer {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32BE(value)
  return bytes
}
