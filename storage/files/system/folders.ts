/**
 * Creates folders whose path comes from outside: from a flag, the configuration or the mount table. Node's recursive mkdir never returns
 * where the parent exists and the kernel still answers ENOENT, as /proc and /sys do.
 */
import { mkdirSync, statSync } from 'node:fs'
import { dirname } from 'node:path'

/** Creates missing parents as well. @returns The outermost folder that it has created; undefined if the folder was there. */
export function makeFolder(path: string, mode = 0o777): string | undefined {
  try {
    return makeOne(path, mode)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || dirname(path) === path) throw error
    const outermost = makeFolder(dirname(path), mode)
    const own = makeOne(path, mode)
    return outermost ?? own
  }
}

function makeOne(path: string, mode: number): string | undefined {
  try {
    mkdirSync(path, { mode })
    return path
  } catch (error) {
    // A folder that exists may also be answered with EROFS or EACCES.
    if (statSync(path, { throwIfNoEntry: false })?.isDirectory() === true) return undefined
    throw error
  }
}
