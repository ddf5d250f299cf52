/** Tells whether two paths are names of one file. */
import { stat } from 'node:fs/promises'
import { ifMissing } from './missing.ts'

/**
 * Returns whether two paths name the same inode, by querying both at the same time. The answer must not be cached, and
 * neither must an inode number: when a folder is copied to another disk, its files get other numbers, and the earlier
 * numbers may then belong to other files.
 *
 * @returns False if one of the paths does not exist.
 */
export async function isSameFile(one: string, other: string): Promise<boolean> {
  const [a, b] = await Promise.all(
    [one, other].map((path) => stat(path, { bigint: true }).catch(ifMissing(undefined))),
  )
  return a !== undefined && b !== undefined && a.dev === b.dev && a.ino === b.ino
}
