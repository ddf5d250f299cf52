/** Serves the files of noVNC and xterm.js unchanged from their packages. The page loads them when it opens a console. */
import { readFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { join } from 'node:path'

const require = createRequire(import.meta.url)

/** Returns the content of a library's script, or undefined if `path` names none. */
export async function libraryFile(path: string): Promise<string | undefined> {
  const [, library, rest = ''] = /^(novnc|xterm|fit)\/((?:[\w-]+\/)*[\w-]+\.m?js)$/.exec(path) ?? []
  if (library === undefined) return undefined
  // Each package's main file is one folder below the package's root.
  const mains: Readonly<Record<string, string>> = {
    novnc: require.resolve('@novnc/novnc'),
    xterm: require.resolve('@xterm/xterm'),
    fit: require.resolve('@xterm/addon-fit'),
  }
  return readFile(join(mains[library] ?? '', '../..', rest), 'utf8').catch(() => undefined)
}
