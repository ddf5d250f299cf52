import { readFileSync } from 'node:fs'

/** For files that a host may lack or hide, as those of /proc and /sys: empty when it cannot be read. */
export function textOf(path: string, encoding: BufferEncoding = 'latin1'): string {
  try {
    return readFileSync(path, encoding)
  } catch {
    return ''
  }
}
