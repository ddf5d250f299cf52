/**
 * Writes all of a buffer at a position of a file. A single write may store only a part and still succeed, as when the
 * disk fills up. The write of the rest then reports the error.
 */
import { writeSync } from 'node:fs'
import type { FileHandle } from 'node:fs/promises'

export async function writeAt(file: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  for (let at = 0; at < bytes.length;) {
    const { bytesWritten } = await file.write(bytes, at, bytes.length - at, position + at)
    at += bytesWritten
  }
}

export function writeAtSync(fd: number, bytes: Uint8Array, position: number): void {
  for (let at = 0; at < bytes.length;) at += writeSync(fd, bytes, at, bytes.length - at, position + at)
}
