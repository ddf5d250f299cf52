/**
 * Checks the source that an operator names for an image, before any tool opens it, and finds the disk in it:
 *
 *   file ──────┬─ disk ─────────────────────────────▶ read at any position
 *              ├─ tar: the disk in it ──────────────▶ the same, from its place in the archive
 *   stream ────┼─ packed, or a sparse file in a tar ▶ a stream, and again from the start
 *              ├─ raw ──────────────────────────────▶ stored as it arrives (stream-import.ts)
 *              ├─ a container, also of a registry ──▶ converted (../containers/convert.ts), then as a file
 *              └─ any other format ─────────────────▶ a temporary copy, then as a file
 *
 * A device is claimed until the import ends: Linux refuses O_EXCL for a device that is mounted, used as swap, or part of
 * a volume or an array, and refuses those uses while it is claimed. QEMU's own lock tells whether a guest uses it.
 */
import { constants, type FileHandle, open, stat, statfs } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { GodwitError } from '../../../protocols/errors.ts'
import {
  IMAGE_BYTES_MAX,
  REPACKED_BYTES_MAX,
  UNPACKED_BYTES_FREE,
  UNPACKED_RATIO_MAX,
} from '../../../protocols/limits.ts'
import {
  CUT_SHORT,
  diskBytesFor,
  dmgFault,
  type FileKind,
  fixedVhdBytes,
  HEAD_BYTES,
  inspect,
  type Packing,
  SECTOR_BYTES,
  tooLarge,
} from '../../images/file-kinds.ts'
import type { Extent, ImageFormat, ImageReader, ImageSource } from '../../images/image-reader.ts'
import { holdsContainer, isSquashfs } from '../../images/container-archives.ts'
import type { ContainerImage } from '../../images/container-settings.ts'
import { isRegistry } from '../../images/container-source.ts'
import { invalidImage } from '../../images/manifest.ts'
import type { ConversionTerms } from '../containers/convert.ts'
import { ByteStream, type Parts } from './byte-stream.ts'
import { checksumOf } from './checksum.ts'
import { leastUnpackedBytes, type PackedFile, RATIO_MAX } from './packed-size.ts'
import { openPipe } from './pipe-source.ts'
import { copyToScratch } from './scratch-copy.ts'
import { contentOf, entriesOf, FileInput, type Member, membersOf } from './tar.ts'
import { unpack } from './unpacker.ts'
import { ISO_HEAD_BYTES, isoFault } from '../../images/iso-size.ts'

export type SourceTerms = ConversionTerms & {
  /** The format of the source. `raw` accepts any bytes. */
  readonly format: ImageFormat | 'auto'
  /** The name of the source in error messages, if it differs from the path. */
  readonly label?: string
  /** The checksum of the file as it was published, as `sha256:HEX` or `sha512:HEX`. It is empty if unknown. */
  readonly checksum?: string
  /** The name of the file to import from an archive with several disks. */
  readonly file?: string
}

export type Claimed = {
  readonly source: ImageSource | { readonly kind: 'stream'; readonly stream: ByteStream }
  /** For a stream, returns how many bytes of the source have been read. `totalBytes` is 0 if the size is unknown. */
  readonly progress?: () => { readonly doneBytes: number; readonly totalBytes: number }
  /** The container's metadata, if the source is a container that this peer has converted. */
  readonly container?: ContainerImage | undefined
  /** Notes to show to the operator. */
  readonly notes: readonly string[]
  /**
   * Checks the source after it was read.
   * @throws GodwitError if the source changed meanwhile, or its end is damaged.
   */
  readonly confirm: () => Promise<void>
  release(): Promise<void>
}

const NOTHING = (): Promise<void> => Promise.resolve()

/**
 * Checks and opens the source of an image, and finds the disk in it.
 * @throws GodwitError IMAGE_INVALID with the reason.
 */
export async function claim(
  path: string,
  terms: SourceTerms,
  reader: Pick<ImageReader, 'scratch'> = {},
): Promise<Claimed> {
  const { format, label = path } = terms
  if (/^nbd[+:]/.test(path) && terms.container === undefined)
    return { source: exportOf(path, format), notes: [], confirm: NOTHING, release: NOTHING }
  const opening = new Opening(label, terms, reader.scratch)
  return opening.run(async () => {
    if (isRegistry(path)) return opening.converted(path)
    const pipe = await openPipe(path, label, terms, opening.closers)
    if (pipe !== undefined) {
      opening.progress = pipe.progress
      opening.checks.push(pipe.confirm)
      return opening.stream(new ByteStream(pipe.parts), 0)
    }
    // The file's type is checked before the file is opened, because opening a pipe would wait for its writer.
    const found = await stat(path)
    if (found.isBlockDevice() && terms.container === undefined) return claimDevice(path, format, opening)
    if (!found.isFile())
      throw invalidImage(
        label,
        found.isFIFO()
          ? 'it is a pipe: godwit image import NAME - < FILE'
          : 'it is no file and no block device',
      )
    return opening.file(path)
  })
}

/** Unwraps a source down to its disk, and tracks everything that has to be checked and closed at the end. */
class Opening {
  readonly closers: (() => Promise<void> | void)[] = []
  readonly checks: (() => Promise<void> | void)[] = []
  readonly notes: string[] = []
  progress: Claimed['progress']
  readonly #label: string
  readonly #terms: SourceTerms
  readonly #scratch: string | undefined
  #container: ContainerImage | undefined
  /** The outermost compression format of the source. */
  #outer: Packing | undefined
  /** Whether the compressed file is too small to expand beyond the size limit of an image. */
  #isWithinBound = false

  constructor(label: string, terms: SourceTerms, scratch: string | undefined) {
    this.#label = label
    this.#terms = terms
    this.#scratch = scratch
  }

  async run(find: () => Promise<Claimed['source']>): Promise<Claimed> {
    const release = async (): Promise<void> => {
      for (const close of this.closers.splice(0).toReversed()) await close()
    }
    try {
      const source = await find()
      return {
        source,
        container: this.#container,
        notes: this.notes,
        ...(this.progress !== undefined && source.kind === 'stream' && { progress: this.progress }),
        confirm: async () => {
          for (const check of this.checks.toReversed()) await check()
        },
        release,
      }
    } catch (error) {
      await release()
      throw error
    }
  }

  /** Opens a file that the operator named, and finds the disk in it. */
  async file(path: string): Promise<Claimed['source']> {
    const file = await open(path, 'r')
    this.closers.push(() => file.close())
    const before = await file.stat()
    this.checks.push(async () => {
      const after = await file.stat()
      if (after.size !== before.size || after.mtimeMs !== before.mtimeMs)
        throw this.#invalid('it changed while it was read: wait until it is complete')
    })
    const { checksum = '', signal } = this.#terms
    if (checksum !== '') await checksumOf(path, checksum, this.#label, signal)
    return this.#inFile(file, path, { start: 0, length: before.size }, 0)
  }

  /**
   * Finds the disk in a part of a file.
   * @param depth The number of compression layers and archives around that part.
   */
  async #inFile(file: FileHandle, path: string, part: Extent, depth: number): Promise<Claimed['source']> {
    const head = await readAt(file, part.start, Math.min(HEAD_BYTES, part.length))
    const kind = inspect(this.#terms.format, head, part.length)
    const last = await readAt(file, part.start + Math.max(0, part.length - SECTOR_BYTES), SECTOR_BYTES)
    const fault = this.#terms.format === 'auto' ? dmgFault(last) : undefined
    if (fault !== undefined) throw this.#refused({ kind: 'refused', why: fault })
    const isContainer = await this.#isContainer(kind, (bytes) =>
      readAt(file, part.start, Math.min(bytes, part.length)),
    )
    if (kind.kind === 'disk' && !isContainer) return this.#disk(file, path, part, kind.format, last)
    if (kind.kind === 'tar' && !isContainer) {
      const members = membersOf(new FileInput(file), this.#label)
      const member = await this.#chosen(members, async ({ start }) => readAt(file, start, HEAD_BYTES))
      if (member.map === undefined) {
        const inside = { start: member.start, length: member.bytes }
        if (inside.start + inside.length > part.start + part.length) throw this.#invalid(CUT_SHORT)
        return this.#inFile(file, path, inside, this.#deeper(depth))
      }
    } else if (kind.kind === 'refused') throw this.#refused(kind)
    if (kind.kind === 'packed') await this.#checkPacked(kind.by, { file, path, part })
    const fromStart = await open(path, 'r')
    this.closers.push(() => fromStart.close())
    const stream = new ByteStream(
      fromStart.createReadStream({ start: part.start, end: part.start + part.length - 1, autoClose: false }),
    )
    this.progress = () => ({ doneBytes: stream.position, totalBytes: part.length })
    return this.stream(stream, depth)
  }

  async #disk(
    file: FileHandle,
    path: string,
    part: Extent,
    format: ImageFormat,
    last: Buffer,
  ): Promise<Claimed['source']> {
    const { size } = await file.stat()
    const isPlain = format !== 'raw' || this.#terms.format === 'raw'
    const vhdBytes = isPlain ? undefined : fixedVhdBytes(last, part.length)
    const length = vhdBytes ?? part.length
    if (!isPlain) this.#checkIso(await readAt(file, part.start, Math.min(ISO_HEAD_BYTES, length)), length)
    if (format === 'raw') this.noteFilling(length)
    const isWhole = part.start === 0 && length === size
    return { kind: 'file', path, format, ...(!isWhole && { part: { start: part.start, length } }) }
  }

  #checkIso(head: Buffer, fileBytes: number): void {
    const fault = isoFault(head, fileBytes)
    if (fault !== undefined) throw this.#invalid(fault)
  }

  noteFilling(bytes: number): void {
    const filled = diskBytesFor(bytes) - bytes
    if (filled > 0)
      this.notes.push(
        `its size is no multiple of ${SECTOR_BYTES} bytes: ${filled} zeros were added at its end`,
      )
  }

  async stream(stream: ByteStream, depth: number): Promise<Claimed['source']> {
    const kind = inspect(this.#terms.format, await stream.peek(HEAD_BYTES))
    if (await this.#isContainer(kind, (bytes) => stream.peek(bytes))) return this.converted(stream)
    if (kind.kind === 'refused') throw this.#refused(kind)
    if (kind.kind === 'packed') {
      if (this.#outer !== undefined) await this.#checkRepacked(stream, this.#outer)
      const unpacked = unpack(kind.by, stream.take(), this.#label)
      this.closers.push(unpacked.close)
      const parts = await this.#bounded(unpacked.parts, kind.by)
      this.#outer ??= kind.by
      return this.stream(new ByteStream(parts), this.#deeper(depth))
    }
    if (kind.kind === 'tar') {
      const members = membersOf(stream, this.#label)
      const member = await this.#chosen(members, () => stream.peek(HEAD_BYTES), true)
      // The rest of the archive is read at the end, to detect a second disk and to prove that the archive is complete.
      this.checks.push(() => this.#checkRest(members, member, stream))
      return this.stream(new ByteStream(contentOf(member, stream, this.#label)), this.#deeper(depth))
    }
    if (kind.format === 'raw' && this.#terms.format === 'auto') {
      const head = Buffer.from(await stream.peek(ISO_HEAD_BYTES))
      this.checks.push(() => this.#checkIso(head, stream.position))
    }
    if (kind.format === 'raw') return { kind: 'stream', stream }
    if (this.#scratch === undefined)
      throw this.#invalid(`a ${kind.format} image cannot be read from a stream`)
    const copy = await copyToScratch(this.#scratch, stream, this.#terms.signal)
    this.closers.push(copy.close)
    // The stream's integrity checks can run already, because only its temporary copy is read from here on.
    await this.#confirmNow()
    const file = await open(copy.path, 'r')
    this.closers.push(() => file.close())
    return this.#inFile(file, copy.path, { start: 0, length: (await file.stat()).size }, depth)
  }

  async #confirmNow(): Promise<void> {
    for (const check of this.checks.splice(0).toReversed()) await check()
  }

  /**
   * Returns whether the source holds a container. A squashfs can also be the disk of a VM, so it counts as a container
   * only if the operator says so.
   */
  async #isContainer(kind: FileKind, head: (bytes: number) => Promise<Buffer>): Promise<boolean> {
    const { container, file = '', format } = this.#terms
    if (format !== 'auto' || kind.kind === 'packed') return false
    if (kind.kind === 'tar')
      return (
        container !== undefined ||
        (file === '' && holdsContainer(await firstEntries(await head(GLANCE_BYTES))))
      )
    const isSquashed = isSquashfs(await head(SECTOR_BYTES))
    if (container !== undefined && !isSquashed)
      throw this.#invalid('it is neither a tar archive nor a squashfs, so it holds no container')
    if (container === undefined && isSquashed)
      this.notes.push('this squashfs is stored as a disk; for a container, write rootfs: before its path')
    return container !== undefined
  }

  async converted(from: ByteStream | string): Promise<ImageSource> {
    if (this.#scratch === undefined) throw this.#invalid('a container cannot be converted here')
    const { convert } = await import('../containers/convert.ts')
    const source = typeof from === 'string' ? from : { stream: from, confirm: () => this.#confirmNow() }
    const { close, container, notes, path } = await convert(this.#scratch, source, this.#terms)
    this.closers.push(close)
    this.notes.push(...notes)
    this.#container = container
    return { kind: 'file', path, format: 'raw' }
  }

  async #checkPacked(by: Packing, packed: PackedFile): Promise<void> {
    this.#isWithinBound = packed.part.length * RATIO_MAX[by] <= IMAGE_BYTES_MAX
    if (this.#isWithinBound) return
    const bytes = await leastUnpackedBytes(by, packed)
    // The limit on an image's size has some slack here, because an archive or a VHD is a little larger than its disk.
    if (bytes > IMAGE_BYTES_MAX + 1024 ** 3) throw this.#invalid(tooLarge(`at least ${bytes}`))
  }

  /**
   * Limits the output of a decompressor, as a guard against decompression bombs. A disk of mostly zeros is ordinary, so
   * a single compression layer may expand to the size of this host's disk.
   */
  async #bounded(parts: Parts, by: Packing): Promise<Parts> {
    const outer = this.#outer
    if (outer !== undefined)
      return this.#inProportion(parts, UNPACKED_BYTES_FREE, () => this.#packedTwice(outer))
    if (this.#isWithinBound || this.#scratch === undefined) return parts
    const { blocks, bsize } = await statfs(this.#scratch)
    const why = `it unpacks to thousands of times its size, and to more than the disk of this host has. If that is meant: ${by} -dc FILE | godwit image import NAME -`
    return this.#inProportion(parts, Math.max(UNPACKED_BYTES_FREE, blocks * bsize), () => this.#invalid(why))
  }

  /**
   * Passes decompressed data on, and throws once it exceeds both `freeBytes` and UNPACKED_RATIO_MAX times the size of
   * the source.
   */
  async *#inProportion(parts: Parts, freeBytes: number, refusal: () => GodwitError): Parts {
    let bytes = 0
    for await (const part of parts) {
      bytes += part.length
      if (bytes > freeBytes && bytes > UNPACKED_RATIO_MAX * this.#sourceBytes()) throw refusal()
      yield part
    }
  }

  async #checkRepacked(inner: ByteStream, outer: Packing): Promise<void> {
    const { length } = await inner.peek(REPACKED_BYTES_MAX)
    if (length === REPACKED_BYTES_MAX && this.#sourceBytes() < length / 16) throw this.#packedTwice(outer)
  }

  /** Returns the size of the source or, for a stream of unknown size, the bytes read so far. */
  #sourceBytes(): number {
    const { doneBytes = 0, totalBytes = 0 } = this.progress?.() ?? {}
    return Math.max(doneBytes, totalBytes)
  }

  #packedTwice(outer: Packing): GodwitError {
    return this.#invalid(
      `it is packed twice, and unpacks to thousands of times its size. If that is meant: ${outer} -dc FILE | godwit image import NAME -`,
    )
  }

  /**
   * Returns the archive member that is the disk.
   * @param isStream Whether the archive is a stream, in which case the search stops at the first disk.
   */
  async #chosen(
    members: AsyncGenerator<Member>,
    headOf: (member: Member) => Promise<Buffer>,
    isStream = false,
  ): Promise<Member> {
    const { file = '' } = this.#terms
    const disks: Member[] = []
    let files = 0
    for (;;) {
      const { done, value: member } = await members.next()
      if (done === true) break
      if (++files > FILES_MAX) break
      if (file === '' ? isDisk(member, await headOf(member)) : isNamed(member, file)) disks.push(member)
      if (isStream && disks.length > 0) break
    }
    const [first, second] = disks
    if (first === undefined)
      throw this.#invalid(
        file === ''
          ? 'it is an archive without a disk image in it; for a root file system, write rootfs: before its path'
          : `it is an archive without a file named ${file}`,
      )
    if (second !== undefined) throw this.#unchosen(disks)
    // The limit allows one more sector for the footer of a fixed VHD.
    if (first.bytes > IMAGE_BYTES_MAX + SECTOR_BYTES) throw this.#invalid(tooLarge(first.bytes))
    return first
  }

  async #checkRest(members: AsyncGenerator<Member>, chosen: Member, stream: ByteStream): Promise<void> {
    const others: Member[] = []
    for (;;) {
      const { done, value: member } = await members.next()
      if (done === true) break
      if ((this.#terms.file ?? '') === '' && isDisk(member, await stream.peek(HEAD_BYTES)))
        others.push(member)
    }
    if (others.length > 0) throw this.#unchosen([chosen, ...others])
    // The bytes after the archive's end are read too, so that the decompressor can verify the whole compressed file.
    while ((await stream.next()) !== undefined);
  }

  #unchosen(disks: readonly Member[]): GodwitError {
    const choices = disks.slice(0, CHOICES_MAX).map(({ name }) => name)
    const more = disks.length - choices.length
    return new GodwitError({ code: 'FILE_UNCHOSEN', source: this.#label, wanted: '', choices, more })
  }

  #deeper(depth: number): number {
    if (depth >= DEPTH_MAX) throw this.#invalid(`it is packed more than ${DEPTH_MAX} times`)
    return depth + 1
  }

  #refused({ why }: FileKind & { kind: 'refused' }): GodwitError {
    return this.#invalid(why)
  }

  #invalid(why: string): GodwitError {
    return invalidImage(this.#label, why)
  }
}

/**
 * The limit on nested layers of compression and archives. It allows for a compressed disk in an OVA, inside an archive
 * that is itself compressed.
 */
const DEPTH_MAX = 4
/** The most files of an archive that are examined. An archive with more files holds a file system, and no disk. */
const FILES_MAX = 1_000
const CHOICES_MAX = 16
const DISK_NAME = /\.(raw|img|disk|dd|iso|bin|qcow2?|vmdk|vdi|vhdx?)(\.(gz|xz|zst|bz2))?$/i

function isDisk({ name, bytes }: Member, head: Buffer): boolean {
  const kind = inspect('auto', head.subarray(0, bytes))
  return kind.kind === 'disk' && kind.format !== 'raw'
    ? true
    : (kind.kind === 'disk' || kind.kind === 'packed') && DISK_NAME.test(name)
}

/**
 * Only this many bytes at the start of an archive decide whether it holds a container, because a stream cannot be read
 * twice.
 */
const GLANCE_BYTES = 2 * 1024 ** 2

async function firstEntries(head: Buffer): Promise<{ name: string; isDisk: boolean }[]> {
  const found = []
  try {
    for await (const entry of entriesOf(new ByteStream(Readable.from([head])), ''))
      found.push({ name: entry.name, isDisk: isDisk(entry, head.subarray(entry.start)) })
  } catch {
    // Errors are ignored, because `head` may end in the middle of a header. Real damage is reported when the archive is
    // read.
  }
  return found
}

const isNamed = ({ name }: Member, wanted: string): boolean => name === wanted || name.endsWith(`/${wanted}`)

async function readAt(file: FileHandle, position: number, bytes: number): Promise<Buffer> {
  const room = Buffer.alloc(bytes)
  const { bytesRead } = await file.read(room, 0, bytes, position)
  return room.subarray(0, bytesRead)
}

function exportOf(uri: string, format: ImageFormat | 'auto'): ImageSource {
  const parsed = URL.parse(uri)
  const socketPath = parsed?.searchParams.get('socket') ?? ''
  const name = parsed === null ? undefined : decoded(parsed.pathname.slice(1))
  if (
    parsed?.protocol !== 'nbd+unix:' ||
    parsed.host !== '' ||
    !socketPath.startsWith('/') ||
    name === undefined
  )
    throw invalidImage(uri, 'an NBD export is named nbd+unix:///NAME?socket=/PATH')
  if (format !== 'auto' && format !== 'raw')
    throw invalidImage(uri, 'an NBD export is raw: its server reads the format')
  return { kind: 'export', uri, socketPath, name }
}

function decoded(text: string): string | undefined {
  try {
    return decodeURIComponent(text)
  } catch {
    return undefined
  }
}

async function claimDevice(
  path: string,
  format: ImageFormat | 'auto',
  { closers }: Opening,
): Promise<ImageSource> {
  // The format of a block device is never probed, because a guest may have written its first bytes.
  if (format !== 'auto' && format !== 'raw') throw invalidImage(path, 'a block device is read as raw')
  try {
    const held = await open(path, constants.O_RDONLY | constants.O_EXCL)
    closers.push(() => held.close())
    return { kind: 'device', path }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EBUSY')
      throw invalidImage(path, 'it is in use: mounted, or part of something that is')
    throw error
  }
}
