/**
 * Reads around the sectors that a disk cannot read. Linux answers a read that reaches such a sector with the bytes before it, and fails
 * only the next read with EIO. So a short read does not mean the end of the file.
 */
import type { FileHandle } from 'node:fs/promises'
import { BLOCK_BYTES } from '../../images/fingerprint.ts'
import type { Extent, Read } from '../../images/image-reader.ts'

/** Fills `into`, with zeros for what is unreadable or past the end of the file. @returns The unreadable parts of `into`. */
export async function readAround(file: FileHandle, position: number, into: Uint8Array): Promise<Extent[]> {
  const read: Read = async (from, part) => void part.fill(0, await readFully(file, from, part))
  const unreadable = await readByBlocks(read, position, into, isIoError)
  if (unreadable.length > 0) await confirmDisk(file)
  return unreadable
}

/** As `readAround`, for any source. A read that fails for a bad sector is repeated one block at a time. */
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

const isIoError = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'EIO'

/**
 * A dead disk or an unreachable server answers EIO too, and its data must not be given up as damaged. Such a disk cannot sync a change of
 * the file's inode, so this throws.
 */
async function confirmDisk(file: FileHandle): Promise<void> {
  await file.chmod((await file.stat()).mode)
  await file.sync()
}
