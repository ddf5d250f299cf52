/** Tells whether a file system has run out of inodes, which programs see as a full disk although it has room. */
import { type StatsFs, statfsSync } from 'node:fs'

/** A VM takes a few dozen files. A start that fails for lack of them frees some again, so the count rarely stays at 0. */
const INODES_MIN = 32

/** A file system that does not count inodes reports a total of 0. XFS makes them from free blocks, so a full one has none. */
export const lacksInodes = ({ bavail, blocks, ffree, files }: StatsFs): boolean =>
  files > 0 && bavail > blocks / 100 && ffree <= Math.min(INODES_MIN, files / 64)

/** Returns false if the folder's file system cannot be asked. */
export function lacksInodesAt(folder: string): boolean {
  try {
    return lacksInodes(statfsSync(folder))
  } catch {
    return false
  }
}
