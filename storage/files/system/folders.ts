/**
 * Creates folders whose path comes from outside: from a flag, the configuration or the mount table. Node's recursive mkdir never returns
 * where the parent exists and the kernel still answers ENOENT, as /proc and /sys do.
 */
import { mkdirSync, statSync } from 'node:fs'
import { dirname } from 'node:path'

/**
 * Creates a folder and its missing parents. Returns the outermost folder that it created, or `undefined` if the folder
 * existed.
 */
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
    // For an existing folder, mkdir may fail with EROFS or EACCES instead of EEXIST, so the folder is checked directly.
    if (statSync(path, { throwIfNoEntry: false })?.isDirectory() === true) return undefined
    throw error
  }
}
