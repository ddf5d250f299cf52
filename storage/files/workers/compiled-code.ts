/** Passes Node's compile cache on to threads and child processes, which do not inherit it. */
import { getCompileCacheDir } from 'node:module'
import { dirname } from 'node:path'

/**
 * Returns the environment variable that gives a thread or child process the compile cache, with which it starts in a
 * third of the time.
 */
export function compiledCode(): { NODE_COMPILE_CACHE?: string } {
  const folder = getCompileCacheDir()
  // The parent folder is passed, because Node adds a subfolder for its own version.
  return folder === undefined ? {} : { NODE_COMPILE_CACHE: dirname(folder) }
}
