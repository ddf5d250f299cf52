/** Node's cache of compiled code, which threads and child processes do not inherit. */
import { getCompileCacheDir } from 'node:module'
import { dirname } from 'node:path'

/** For their environment. With it they start in a third of the time. */
export function compiledCode(): { NODE_COMPILE_CACHE?: string } {
  const folder = getCompileCacheDir()
  // Inside the cache's folder there is one for each version of Node.
  return folder === undefined ? {} : { NODE_COMPILE_CACHE: dirname(folder) }
}
