/** Reads the files in which a peer remembers its backup repositories, and marks those that it no longer lists. place.ts writes them. */
import { readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { GodwitError } from '../../protocols/errors.ts'
import { writeWhole } from '../files/system/durable.ts'
import type { Access, Login } from './backups.ts'

export type Known = {
  readonly place: string
  /** The encryption keys, newest first. There are several if one was replaced, or disks are rotated at one mount point. */
  readonly keys: readonly string[]
  readonly login?: Login | undefined
  /** Whether an operator has allowed unencrypted backups at this location. */
  readonly plain: boolean
  /** Whether that includes VMs with secrets. A file of release 0.3.0 lacks the field, and then `plain` includes them. */
  readonly allowsSecrets?: boolean
  readonly sharesLogin?: boolean | undefined
  /** Whether this peer has ever opened a repository at this location. */
  readonly isUsed: boolean
}

export async function readKnown(path: string): Promise<Known | undefined> {
  try {
    return JSON.parse(await readFile(path, 'utf8')) as Known
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    // A syntax error is replaced, because the message of JSON.parse would quote the secrets.
    throw error instanceof SyntaxError
      ? new GodwitError({ code: 'DATA_CORRUPT', what: path, why: 'it is not JSON' })
      : error
  }
}

export function accessIn(known: Partial<Known> = {}): Access {
  const { keys = [], login, plain = false, allowsSecrets = plain, sharesLogin } = known
  return { keys, plain, allowsSecrets, ...(sharesLogin && { login }) }
}

/**
 * An empty file with this suffix marks a disconnected repository. The mark is not in the file of keys, because only the
 * repository's own process writes that file, and that process may hang with its disk.
 */
const DISCONNECTED = '.disconnected'

export const markDisconnected = (file: string): Promise<void> =>
  writeWhole(file + DISCONNECTED, async () => {}, 0o600)

export const markConnected = (file: string): Promise<void> => rm(file + DISCONNECTED, { force: true })

/** Returns the locations of the repositories that this peer has opened and not disconnected, in alphabetical order. */
export async function usedPlaces(folder: string): Promise<string[]> {
  const names: string[] = await readdir(folder).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return []
    throw error
  })
  const places: string[] = []
  for (const name of names.filter((each) => each.endsWith('.json'))) {
    if (names.includes(name + DISCONNECTED)) continue
    const known = await readKnown(join(folder, name))
    if (known?.isUsed === true) places.push(known.place)
  }
  return places.toSorted()
}
