/** Writes a stream to a sparse file, in which runs of zeros become holes. */
import type { FileHandle } from 'node:fs/promises'
import { isZeros } from '../../zeros.ts'
import type { ByteStream } from '../import/byte-stream.ts'
import { writeAt } from './full-writes.ts'

const PART_BYTES = 1024 * 1024

/**
 * Writes the stream in parts of 1 MiB, and skips parts of zeros.
 * @param before Called before each part, with the part's number.
 */
export async function writeWithHoles(
  file: FileHandle,
  stream: ByteStream,
  before?: (part: number) => Promise<void>,
): Promise<void> {
  const part = Buffer.allocUnsafeSlow(PART_BYTES)
  let at = 0
  for (let parts = 0; ; parts++) {
    await before?.(parts)
    const length = await stream.readInto(part)
    if (length === 0) break
    if (!isZeros(part, 0, length)) await writeAt(file, part.subarray(0, length), at)
    at += length
  }
  await file.truncate(at)
}
