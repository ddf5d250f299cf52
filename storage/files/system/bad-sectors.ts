/**
 * Reads around the sectors that a disk cannot read. Linux answers a read that reaches such a sector with the bytes before it, and fails
 * only the next read with EIO. So a short read does not mean the end of the file.
 */
import { constants } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { BLOCK_BYTES } from '../../images/fingerprint.ts'
import type { Extent, Read } from '../../images/image-reader.ts'

/** Node has WebAssembly, but TypeScript declares it only together with the DOM. */
declare const WebAssembly: {
  readonly Memory: new (pages: { initial: number; maximum: number }) => { readonly buffer: ArrayBuffer }
}

/** The result of a read. `unreadable` lists the parts of `content` that could not be read, and were filled with zeros. */
export type ReadPart = { readonly content: Buffer<ArrayBuffer>; readonly unreadable: readonly Extent[] }

/** Reads a part of a file into a new buffer, with zeros for what is unreadable or past the end of the file. */
export async function readAt(file: FileHandle, position: number, length: number): Promise<ReadPart> {
  const content = Buffer.allocUnsafeSlow(length)
  return { content, unreadable: await readAround(file, position, content) }
}

/**
 * Fills `into`, with zeros for what is unreadable or past the end of the file.
 * @returns The unreadable parts of `into`.
 */
export async function readAround(file: FileHandle, position: number, into: Uint8Array): Promise<Extent[]> {
  try {
    into.fill(0, await readFully(file, position, into))
    return []
  } catch (error) {
    if (!isIoError(error)) throw error
  }
  // The page cache fails in units of up to 2 MiB, so the second attempt bypasses the cache with direct I/O where the
  // file system allows that.
  await using direct = await open(`/proc/self/fd/${file.fd}`, constants.O_RDONLY | constants.O_DIRECT).catch(
    () => undefined,
  )
  const unreadable = await readByBlocks(alignedReader(direct ?? file), position, into, isIoError)
  if (unreadable.length > 0) await confirmDisk(file)
  return unreadable
}

/**
 * Fills `into` from any source, with zeros for bad sectors, and returns the unreadable parts. A read that fails for a
 * bad sector is repeated one block at a time.
 */
export async function readByBlocks(
  read: Read,
  position: number,
  into: Uint8Array,
  isBadSector: (error: unknown) => boolean,
): Promise<Extent[]> {
  const succeeds = async (start: number, length: number): Promise<boolean> => {
    try {
      await read(position + start, into.subarray(start, start + length))
      return true
    } catch (error) {
      if (!isBadSector(error)) throw error
      into.fill(0, start, start + length)
      return false
    }
  }
  const unreadable: Extent[] = []
  if (await succeeds(0, into.length)) return unreadable
  for (let start = 0; start < into.length;) {
    const length = Math.min(BLOCK_BYTES - ((position + start) % BLOCK_BYTES), into.length - start)
    if (!(await succeeds(start, length))) unreadable.push({ start, length })
    start += length
  }
  return unreadable
}

/** Fills `into` from a file, and returns the number of bytes read. The number is smaller only at the end of the file. */
export async function readFully(file: FileHandle, position: number, into: Uint8Array): Promise<number> {
  let at = 0
  while (at < into.length) {
    const { bytesRead } = await file.read(into, at, into.length - at, position + at)
    if (bytesRead === 0) break
    at += bytesRead
  }
  return at
}

/**
 * Returns a reader that suits direct I/O, which needs whole blocks and a page-aligned buffer. In Node only WebAssembly
 * memory is certain to be page-aligned.
 */
function alignedReader(file: FileHandle): Read {
  const block = Buffer.from(new WebAssembly.Memory({ initial: 1, maximum: 1 }).buffer, 0, BLOCK_BYTES)
  return async (position, into) => {
    for (let at = 0; at < into.length;) {
      const skipped = (position + at) % BLOCK_BYTES
      const { bytesRead } = await file.read(block, 0, BLOCK_BYTES, position + at - skipped)
      at += block.fill(0, bytesRead).copy(into, at, skipped)
    }
  }
}

/** Returns whether an error may come from a bad sector. Direct I/O reports a medium error as ENODATA. */
const isIoError = (error: unknown): boolean =>
  ['EIO', 'ENODATA'].includes((error as NodeJS.ErrnoException).code ?? '')

/**
 * Checks that the disk still works, by syncing a change of the file's inode, and throws otherwise. A dead disk or an
 * unreachable server also answers reads with EIO, and its data must not be given up as damaged.
 */
async function confirmDisk(file: FileHandle): Promise<void> {
  await file.chmod((await file.stat()).mode)
  await file.sync()
}
