/** Tells whether the local files that have filled a container's mount were edited since. */
import { createHash, hash } from 'node:crypto'
import { lstatSync, readdirSync, readFileSync, realpathSync } from 'node:fs'
import { join } from 'node:path'

/** The value in `applied` for a mount that waits to be filled. */
export const PENDING = 'pending'
/** The most entries that are looked at. A folder with more has data, and no settings that somebody edits. */
const ENTRIES_MAX = 20_000
/** Small files count by their content, so that a new checkout has the same fingerprint. Others count by their time. */
const READ_BYTES = { each: 64 * 1024, all: 8 * 1024 ** 2 }

/** Returns the key in a spec's `applied` under which the fingerprint for a mount is kept. */
export const fillKey = ({
  path,
  sidecar,
}: {
  readonly path: string
  readonly sidecar: string | undefined
}): string => `fill-${hash('sha256', `${sidecar ?? ''} ${path.replace(/(?<=.)\/+$/, '')}`).slice(0, 12)}`

/**
 * Returns a fingerprint of a file or a folder, and the size of what was looked at. Every peer can read the fingerprint,
 * so it has only 16 bits, and cannot confirm a guessed password.
 */
export function fingerprintOf(top: string): { mark: string; bytes: number } {
  const digest = createHash('sha256')
  const names = ['']
  let bytes = 0
  for (const name of names) {
    const path = name === '' ? realpathSync(top) : join(top, name)
    try {
      const found = lstatSync(path)
      if (found.isDirectory() && names.length < ENTRIES_MAX)
        for (const entry of readdirSync(path).toSorted().slice(0, ENTRIES_MAX)) names.push(join(name, entry))
      if (!found.isFile()) continue
      bytes += found.size
      const isRead = found.size <= READ_BYTES.each && bytes <= READ_BYTES.all
      digest.update(`${name}\0`).update(isRead ? readFileSync(path) : `${found.size} ${found.mtimeMs}`)
    } catch {
      // A file that cannot be read counts by its name. The copy itself reports it.
      digest.update(name)
    }
  }
  return { mark: digest.digest('hex').slice(0, 4), bytes }
}
