/**
 * Reads tar archives: from a stream member by member, or from a file by jumping from header to header, which takes no
 * time however large the members are.
 */
import type { FileHandle } from 'node:fs/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import type { Extent } from '../../images/image-reader.ts'
import {
  BLOCK_BYTES,
  parseAttributes,
  parseHeader,
  parseMap,
  parseMapBlock,
  type TarHeader,
} from '../../images/tar-header.ts'
import { zeroPieces } from '../../zeros.ts'
import type { Parts } from './byte-stream.ts'

export type TarInput = {
  readonly position: number
  /** Reads the next `bytes` bytes, or fewer at the end of the archive. */
  read(bytes: number): Promise<Buffer>
  skip(bytes: number): Promise<void>
}

/** A file in an archive. For a sparse file, `map` lists the extents of the file to which the stored bytes belong. */
export type Member = {
  readonly name: string
  /** The size of the file, including holes. */
  readonly bytes: number
  /** The offset of the file's data in the archive. */
  readonly start: number
  readonly map?: readonly Extent[]
}

/** The size limit of a header with a long name or PAX attributes. */
const TEXT_BYTES_MAX = 1024 * 1024
/** The most extents of a sparse file, which take 40 MB of memory. */
const EXTENTS_MAX = 1_000_000
const TOO_MANY = `has a sparse file of more than ${EXTENTS_MAX} pieces`
const OF_ONE_FILE = /^(path$|linkpath$|size$|GNU\.sparse\.)/
/** The error for a file with conflicting headers. It is refused because tar programs differ in which header they follow. */
const AMBIGUOUS = 'gives a file two names or sizes'

/**
 * Yields the regular files of an archive. Before it asks for the next member, the caller may read the current member's
 * bytes from `input`.
 */
export async function* membersOf(input: TarInput, path: string): AsyncGenerator<Member> {
  for await (const entry of entriesOf(input, path)) if ('07S'.includes(entry.type)) yield entry
}

/** Yields all entries of an archive, including folders, links and devices. Otherwise it works like `membersOf`. */
export async function* entriesOf(
  input: TarInput,
  path: string,
): AsyncGenerator<Member & TarHeader, { hasEnd: boolean }> {
  const damaged = (why: string): GodwitError =>
    new GodwitError({ code: 'IMAGE_INVALID', path, why: `its tar archive ${why}` })
  let attributes = new Map<string, string>()
  let longName = ''
  let longLink = ''
  for (;;) {
    const block = await input.read(BLOCK_BYTES)
    // An archive ends with blocks of zeros, which some programs leave out.
    if (block.length === 0 || (block.length === BLOCK_BYTES && block.every((byte) => byte === 0)))
      return { hasEnd: block.length > 0 }
    const header = block.length === BLOCK_BYTES ? parseHeader(block) : undefined
    if (header === undefined) throw damaged('is damaged or cut short')
    const bytes = Number(attributes.get('size') ?? header.bytes)
    if (!isSize(bytes)) throw damaged('is damaged or cut short')
    const padded = Math.ceil(bytes / BLOCK_BYTES) * BLOCK_BYTES
    if ('xgLK'.includes(header.type)) {
      if (bytes > TEXT_BYTES_MAX) throw damaged('has a header of more than 1 MiB')
      const content = (await input.read(padded)).subarray(0, bytes)
      if (
        header.type === 'g' &&
        parseAttributes(content)
          .keys()
          .some((key) => OF_ONE_FILE.test(key))
      )
        throw damaged(AMBIGUOUS)
      if (header.type === 'x') attributes = parseAttributes(content)
      if (header.type === 'L') longName = content.toString('utf8').replace(/\0.*$/s, '')
      if (header.type === 'K') longLink = content.toString('utf8').replace(/\0.*$/s, '')
      continue
    }
    const name = attributes.get('GNU.sparse.name') ?? attributes.get('path') ?? (longName || header.name)
    const link = attributes.get('linkpath') ?? (longLink || header.link)
    if ((longName || name) !== name || (longLink || link) !== link) throw damaged(AMBIGUOUS)
    const end = input.position + padded
    let found: Pick<Member, 'bytes' | 'map'> = { bytes }
    if (header.sparse !== undefined) {
      const { realBytes, map, continues } = header.sparse
      const extents = [...map]
      for (let more = continues; more;) {
        if (extents.length >= EXTENTS_MAX) throw damaged(TOO_MANY)
        const next = parseMapBlock(await input.read(BLOCK_BYTES))
        extents.push(...next.map)
        more = next.continues
      }
      found = { bytes: realBytes, map: extents }
    } else if (attributes.has('GNU.sparse.realsize'))
      found = { bytes: Number(attributes.get('GNU.sparse.realsize')), map: await readMap(input, damaged) }
    else if (attributes.has('GNU.sparse.map'))
      found = {
        bytes: Number(attributes.get('GNU.sparse.size')),
        map: parseMap(attributes.get('GNU.sparse.map') ?? ''),
      }
    else if (attributes.has('GNU.sparse.size')) throw damaged('has a sparse file of the obsolete format 0.0')
    if (!isSize(found.bytes) || !fits(found)) throw damaged('has a sparse file whose map is damaged')
    const start = input.position
    // In the old GNU format, the sparse map lies between the header and the data, and does not count towards the data's
    // size.
    const next = header.sparse === undefined ? end : start + padded
    yield { ...header, name, link, start, ...found }
    await input.skip(next - input.position)
    attributes = new Map()
    longName = longLink = ''
  }
}

const isSize = (bytes: number): boolean => Number.isSafeInteger(bytes) && bytes >= 0

/** Returns whether the extents of a sparse file are in order, and within the file's size. */
function fits({ bytes, map = [] }: Pick<Member, 'bytes' | 'map'>): boolean {
  let end = 0
  for (const { start, length } of map) {
    if (!isSize(start) || !isSize(length) || start < end) return false
    end = start + length
  }
  return end <= bytes
}

/**
 * Reads a sparse map of format 1.0. It has lines with the number of extents, and the start and length of each, padded
 * to a whole block.
 */
async function readMap(input: TarInput, damaged: (why: string) => GodwitError): Promise<Extent[]> {
  const numbers: number[] = []
  let rest = ''
  while (numbers.length === 0 || numbers.length < 1 + 2 * (numbers[0] ?? 0)) {
    const block = await input.read(BLOCK_BYTES)
    if (block.length < BLOCK_BYTES) throw damaged('is damaged or cut short')
    const lines = (rest + block.toString('latin1')).split('\n')
    rest = lines.pop() ?? ''
    if (rest.length > BLOCK_BYTES) throw damaged('is damaged or cut short')
    numbers.push(...lines.map(Number))
    if (numbers.length > 0 && !((numbers[0] ?? 0) <= EXTENTS_MAX)) throw damaged(TOO_MANY)
  }
  return Array.from({ length: numbers[0] ?? 0 }, (_, i) => ({
    start: numbers[1 + 2 * i] ?? 0,
    length: numbers[2 + 2 * i] ?? 0,
  }))
}

/** Yields the bytes of a member from the archive's stream, with zeros for its holes. */
export async function* contentOf(
  { bytes, map }: Member,
  input: { take(bytes: number): Parts },
  path: string,
): Parts {
  let at = 0
  const cut = new GodwitError({ code: 'IMAGE_INVALID', path, why: 'its tar archive is cut short' })
  for (const { start, length } of map ?? [{ start: 0, length: bytes }]) {
    yield* zeroPieces(start - at)
    at = Math.max(at, start)
    for await (const part of input.take(length)) {
      at += part.length
      yield part
    }
    if (at < start + length) throw cut
  }
  yield* zeroPieces(bytes - at)
}

/** The input of a tar archive that is in a seekable file. */
export class FileInput implements TarInput {
  readonly #file: FileHandle
  position = 0

  constructor(file: FileHandle) {
    this.#file = file
  }

  async read(bytes: number): Promise<Buffer> {
    const block = Buffer.alloc(bytes)
    const { bytesRead } = await this.#file.read(block, 0, bytes, this.position)
    this.position += bytesRead
    return block.subarray(0, bytesRead)
  }

  skip(bytes: number): Promise<void> {
    this.position += bytes
    return Promise.resolve()
  }
}
