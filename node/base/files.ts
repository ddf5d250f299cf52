import { readFileSync } from 'node:fs'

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
