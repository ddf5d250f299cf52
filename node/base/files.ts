import { createReadStream, readFileSync } from 'node:fs'
import { buffer } from 'node:stream/consumers'

/**
 * Reads a file that a host may lack or hide, such as in /proc and /sys. Returns an empty string if the file cannot be
 * read.
 */
export function textOf(path: string, encoding: BufferEncoding = 'latin1'): string {
  try {
    return readFileSync(path, encoding)
  } catch {
    return ''
  }
}

/** Reads a file or a pipe, but at most one byte more than `bytesMax`, because a user may name a disk image by mistake. */
export const readAtMost = (path: string, bytesMax: number): Promise<Buffer> =>
  buffer(createReadStream(path, { end: bytesMax }))
