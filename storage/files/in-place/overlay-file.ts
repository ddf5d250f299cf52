/**
 * Reads a qcow2 overlay that no program writes any more, and drops its clusters once they are merged into its backing
 * file. It knows the standard and the extended L2 entries of QEMU's docs/interop/qcow2.rst.
 *
 * Invariant: a guest's QEMU has written the file, so no number in it is trusted. Its offsets can lead only to positions
 * in the same file.
 */
import { type FileHandle, open } from 'node:fs/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import { IMAGE_BYTES_MAX } from '../../../protocols/limits.ts'
import type { ChangedExtent, Extent } from '../../images/image-reader.ts'
import { readAround, readAt } from '../system/bad-sectors.ts'
import { writeAt } from '../system/full-writes.ts'

const MAGIC = 0x5146_49fb
const AT = { version: 4, clusterBits: 20, bytes: 24, tables: 36, l1: 40, features: 76 }
const HEADER_BYTES = 80
const EXTENDED_L2 = 16
/**
 * The accepted cluster sizes, as powers of two. Godwit makes clusters of 64 and 128 KiB. With smaller clusters the size
 * of the L1 table would have no useful bound.
 */
const CLUSTER_BITS = { min: 16, max: 21 }
const SUBCLUSTERS = 32
const COMPRESSED = 0x40
const READS_AS_ZEROS = 1

/**
 * A part of the disk that the overlay has: zeros, or data at `offset` in the file. `isUnreadable` means that its L2
 * entry is in a bad sector.
 */
export type Piece = ChangedExtent & { readonly offset?: number; readonly isUnreadable?: true }

/**
 * A cluster with data or zeros. `entry` is the file offset of its L2 entry. `offset` is the file offset of its data, or
 * 0 if it has none.
 */
type Cluster = {
  readonly start: number
  readonly entry: number
  readonly offset: number
  /** The bitmaps of the subclusters that have data, and of those that read as zeros. */
  readonly data: number
  readonly zeros: number
  readonly isUnreadable?: true
}

export class OverlayFile implements AsyncDisposable {
  /** The size of the disk. */
  readonly bytes: number
  readonly clusterBytes: number
  readonly #path: string
  readonly #file: FileHandle
  readonly #entryBytes: number
  readonly #l1: Buffer

  /**
   * Opens an overlay, and reads its header and L1 table.
   * @throws GodwitError UNSUPPORTED for a file that Godwit has not made; DATA_CORRUPT.
   */
  static async open(path: string, flags: 'r' | 'r+' = 'r'): Promise<OverlayFile> {
    const file = await open(path, flags)
    try {
      const header = await readPart(file, path, 0, HEADER_BYTES)
      const bits = header.readUInt32BE(AT.clusterBits)
      const bytes = Number(header.readBigUInt64BE(AT.bytes))
      const isKnown =
        header.readUInt32BE(0) === MAGIC &&
        header.readUInt32BE(AT.version) === 3 &&
        (header.readUInt32BE(AT.features) & ~EXTENDED_L2) === 0
      if (!isKnown || bits < CLUSTER_BITS.min || bits > CLUSTER_BITS.max || bytes > IMAGE_BYTES_MAX)
        throw unsupported(path)
      const entryBytes = header.readUInt32BE(AT.features) === EXTENDED_L2 ? 16 : 8
      const tables = Math.min(header.readUInt32BE(AT.tables), Math.ceil(bytes / (4 ** bits / entryBytes)))
      const l1 = await readPart(file, path, offsetIn(header, AT.l1), tables * 8)
      return new OverlayFile(path, file, l1, { bytes, clusterBytes: 2 ** bits, entryBytes })
    } catch (error) {
      await file.close()
      throw error
    }
  }

  private constructor(
    path: string,
    file: FileHandle,
    l1: Buffer,
    sizes: Readonly<Record<'bytes' | 'clusterBytes' | 'entryBytes', number>>,
  ) {
    this.#path = path
    this.#file = file
    this.#l1 = l1
    this.bytes = sizes.bytes
    this.clusterBytes = sizes.clusterBytes
    this.#entryBytes = sizes.entryBytes
  }

  /** The descriptor of the overlay file, for a worker thread that reads its extents. */
  get fd(): number {
    return this.#file.fd
  }

  /**
   * Yields the extents that the overlay has in a range of the disk, in ascending order.
   * @throws GodwitError UNSUPPORTED at a compressed cluster.
   */
  async *pieces({ start, length }: Extent = { start: 0, length: this.bytes }): AsyncGenerator<Piece> {
    const end = Math.min(start + length, this.bytes)
    for await (const clusters of this.#clusters(start, end))
      yield* joined(clusters.flatMap((cluster) => this.#piecesOf(cluster, start, end)))
  }

  /**
   * Applies the overlay to `content`, which holds the backing file's bytes from `position` on. A bad sector in the
   * overlay's data reads as zeros. A bad sector in an L2 table leaves `content` unchanged.
   *
   * @param below The parts of `content` that could not be read from the backing file.
   *
   * @returns The parts of `content` that are unreadable afterwards.
   */
  async readOver(position: number, content: Uint8Array, below: readonly Extent[] = []): Promise<Extent[]> {
    let unreadable = [...below]
    for await (const piece of this.pieces({ start: position, length: content.length })) {
      const { isUnreadable, length, offset } = piece
      const start = piece.start - position
      const part = content.subarray(start, start + length)
      unreadable = unreadable.filter(
        (each) => each.start < start || each.start + each.length > start + length,
      )
      if (isUnreadable) unreadable.push({ start, length })
      else if (offset === undefined) part.fill(0)
      else
        for (const bad of await readAround(this.#file, offset, part))
          unreadable.push({ start: start + bad.start, length: bad.length })
    }
    return unreadable
  }

  /**
   * Removes the whole clusters of this range from the overlay's tables, and syncs the file. A program that has the
   * overlay open still reads these clusters until it reopens the file.
   *
   * @returns The parts of the file that are unused after that.
   */
  async drop({ start, length }: Extent): Promise<Extent[]> {
    const unused: Extent[] = []
    for await (const clusters of this.#clusters(start, Math.min(start + length, this.bytes))) {
      const first = clusters[0]
      const last = clusters.at(-1)
      // A qcow2 L2 table with a bad sector is skipped, because a write to a part of such a sector fails. Its clusters
      // are freed when the whole file is deleted.
      if (first === undefined || last === undefined || clusters.some(({ isUnreadable }) => isUnreadable))
        continue
      const empty = Buffer.alloc(last.entry - first.entry + this.#entryBytes)
      await writeAt(this.#file, empty, first.entry)
      for (const { offset } of clusters)
        if (offset > 0) unused.push({ start: offset, length: this.clusterBytes })
    }
    await this.#file.datasync()
    return unused
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#file.close()
  }

  /** Yields the clusters with data or zeros in a range of the disk, one L2 table at a time. */
  async *#clusters(start: number, end: number): AsyncGenerator<Cluster[]> {
    const { clusterBytes } = this
    const perTable = clusterBytes / this.#entryBytes
    const first = Math.floor(start / clusterBytes)
    const past = Math.ceil(end / clusterBytes)
    for (
      let table = Math.floor(first / perTable);
      table * perTable < past && table * 8 < this.#l1.length;
      table++
    ) {
      const tableAt = offsetIn(this.#l1, table * 8)
      if (tableAt === 0) continue
      const from = Math.max(first, table * perTable)
      const count = Math.min(past, (table + 1) * perTable) - from
      const entriesAt = tableAt + (from % perTable) * this.#entryBytes
      const { content: entries, unreadable } = await readAt(this.#file, entriesAt, count * this.#entryBytes)
      const clusters: Cluster[] = []
      for (let at = 0; at < entries.length; at += this.#entryBytes) {
        const isUnreadable = unreadable.some((bad) => at >= bad.start && at < bad.start + bad.length)
        const { data, zeros } = this.#statesIn(entries, at)
        // In an overlay with preallocated tables, most clusters have an offset in the file but no content, and are
        // skipped.
        if (data === 0 && zeros === 0 && !isUnreadable) continue
        const offset = offsetIn(entries, at)
        const place = { start: (from + at / this.#entryBytes) * clusterBytes, entry: entriesAt + at }
        if (isUnreadable) clusters.push({ ...place, offset: 0, data: -1, zeros: 0, isUnreadable })
        else if (offset > 0 || zeros !== 0) clusters.push({ ...place, offset, data, zeros })
      }
      yield clusters
    }
  }

  #statesIn(entries: Buffer, at: number): Pick<Cluster, 'data' | 'zeros'> {
    if ((entries.readUInt8(at) & COMPRESSED) !== 0) throw unsupported(this.#path)
    if (this.#entryBytes === 16)
      return { zeros: entries.readInt32BE(at + 8), data: entries.readInt32BE(at + 12) }
    return (entries.readUInt8(at + 7) & READS_AS_ZEROS) === 0
      ? { zeros: 0, data: -1 }
      : { zeros: -1, data: 0 }
  }

  #piecesOf({ data, isUnreadable, offset, start, zeros }: Cluster, from: number, end: number): Piece[] {
    const count = data === -1 || zeros === -1 ? 1 : SUBCLUSTERS
    const bytes = this.clusterBytes / count
    const pieces: Piece[] = []
    for (let bit = 0; bit < count; bit++) {
      const first = Math.max(from, start + bit * bytes)
      const length = Math.min(end, start + (bit + 1) * bytes) - first
      if (length <= 0) continue
      if (isUnreadable) pieces.push({ start: first, length, isUnreadable })
      else if ((zeros >> bit) & 1) pieces.push({ start: first, length, isZeros: true })
      else if ((data >> bit) & 1) pieces.push({ start: first, length, offset: offset + first - start })
    }
    return pieces
  }
}

/** Merges pieces that are adjacent both on the disk and in the file. */
function joined(pieces: readonly Piece[]): Piece[] {
  const all: Piece[] = []
  for (const piece of pieces) {
    const last = all.at(-1)
    const isNext =
      last !== undefined &&
      last.start + last.length === piece.start &&
      last.isUnreadable === piece.isUnreadable &&
      piece.offset === (last.offset === undefined ? undefined : last.offset + last.length)
    if (isNext) all[all.length - 1] = { ...last, length: last.length + piece.length }
    else all.push(piece)
  }
  return all
}

/**
 * Returns the file offset in bits 9 to 52 of a table entry. The format has three more bits, which no real file needs
 * and a JavaScript number could not hold.
 */
const offsetIn = (table: Buffer, at: number): number =>
  (table.readUInt32BE(at) & 0x1f_ffff) * 2 ** 32 + ((table.readUInt32BE(at + 4) & ~0x1ff) >>> 0)

/**
 * Reads the header or the L1 table. Bytes beyond the end of the file read as zeros.
 * @throws GodwitError DATA_CORRUPT at a bad sector.
 */
async function readPart(file: FileHandle, path: string, position: number, length: number): Promise<Buffer> {
  const { content, unreadable } = await readAt(file, position, length)
  if (unreadable.length === 0) return content
  throw new GodwitError({
    code: 'DATA_CORRUPT',
    what: path,
    why: 'its header or its first table has a bad sector',
  })
}

const unsupported = (path: string): GodwitError =>
  new GodwitError({ code: 'UNSUPPORTED', what: `merging ${path}, which another program has converted` })
