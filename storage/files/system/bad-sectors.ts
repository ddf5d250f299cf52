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

/** `unreadable`: the parts of `content` for which zeros stand. */
export type ReadPart = { readonly content: Buffer<ArrayBuffer>; readonly unreadable: readonly Extent[] }

/** Reads a part of a file into a new buffer, with zeros for what is unreadable or past the end of the file. */
export async function readAt(file: FileHandle, position: number, length: number): Promise<ReadPart> {
  const content = Buffer.allocUnsafeSlow(length)
  return { content, unreadable: await readAround(file, position, content) }
}

/** Fills `into`, with zeros for what is unreadable or past the end of the file. @returns The unreadable parts of `into`. */
export async function readAround(file: FileHandle, position: number, into: Uint8Array): Promise<Extent[]> {
  try {
    into.fill(0, await readFully(file, position, into))
    return []
  } catch (error) {
    if (!isIoError(error)) throw error
  }
  // The page cache fails in units of up to 2 MiB, so the second attempt goes past it where the file system allows that.
  await using direct = await open(`/proc/self/fd/${file.fd}`, constants.O_RDONLY | constants.O_DIRECT).catch(
    () => undefined,
  )
  const unreadable = await readByBlocks(alignedReader(direct ?? file), position, into, isIoError)
  if (unreadable.length > 0) await confirmDisk(file)
  return unreadable
}

/** Does what `readAround` does, for any source. A read that fails for a bad sector is repeated one block at a time. */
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

/** @returns The number of bytes read, which is less than asked for only at the end of the file. */
export async function readFully(file: FileHandle, position: number, into: Uint8Array): Promise<number> {
  let at = 0
  while (at < into.length) {
    const { bytesRead } = await file.read(into, at, into.length - at, position + at)
    if (bytesRead === 0) break
    at += bytesRead
  }
  return at
}

/** Direct I/O takes only whole blocks, and a buffer at the start of a page. In Node only the memory of WebAssembly is sure to be there. */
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

/** Direct I/O reports a medium error as ENODATA. */
const isIoError = (error: unknown): boolean =>
  ['EIO', 'ENODATA'].includes((error as NodeJS.ErrnoException).code ?? '')

/**
 * A dead disk or an unreachable server answers EIO too, and its data must not be given up as damaged. Such a disk cannot sync a change of
 * the file's inode, so this throws.
 */
async function confirmDisk(file: FileHandle): Promise<void> {
  await file.chmod((await file.stat()).mode)
  await file.sync()
}
