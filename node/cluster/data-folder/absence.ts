/**
 * Tells a data folder that is locked or not mounted from that of a new host. Both look like an empty folder, so the
 * evidence lies outside: /etc/fstab, /etc/crypttab and the marks (outside-mark.ts). The first row that fits decides.
 *
 *   the folder         evidence                                                         result
 *   anything           fstab has an unmounted file system at the folder                 absent
 *   anything           fstab has one above the folder, and a volume is locked           absent
 *   has a peer's data                                                                   present
 *   has none           fstab has an unmounted file system above the folder              absent
 *   has none           a mark names the folder, and does not prove that it was wiped    absent
 *   has none                                                                            new
 *
 * The first two rows come first because a mount point may hide an old copy of the folder. Invariant: nothing here
 * writes, and nothing is created in an absent folder.
 */
import { existsSync, readlinkSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import type { Absence } from '../../../protocols/errors/machine.ts'
import { textOf } from '../../base/files.ts'
import { isAtOrAbove, mountsIn, unescaped } from '../../drivers/common/file-system.ts'
import { type MarkFolders, marksIn, wasWiped } from './outside-mark.ts'

/** Linux follows at most this many symbolic links in a path. */
const LINKS_MAX = 40

type ReadTable = (path: string) => string
const readTable: ReadTable = (path) => textOf(path, 'utf8')

/** Returns why the data folder is absent, or undefined if it is present or new. */
export function absenceOf({ dataDir: folder, markDir }: MarkFolders, read = readTable): Absence | undefined {
  // The folder is read before the mount table, so that an automount takes place. Every join leaves a key, and every
  // start a journal. `store` proves nothing, because each attempt to open the folder creates it.
  const hasData = ['identity.key', 'journal'].some((name) => existsSync(join(folder, name)))
  const path = withoutLinks(folder)
  const mountPoint = unmountedAbove(path, read)
  if (mountPoint !== undefined) {
    const locked = lockedVolumes(read)
    if (!hasData || mountPoint === path || locked.length > 0) return { folder, mountPoint, locked }
  }
  if (hasData) return undefined
  const marks = marksIn(markDir)
    .filter((mark) => withoutLinks(mark.folder) === path && !wasWiped(path, mark))
    .map(({ file }) => file)
  return marks.length === 0 ? undefined : { folder, marks, locked: lockedVolumes(read) }
}

/** Returns the innermost mount point in /etc/fstab that would hold `path` and has nothing mounted. */
export function unmountedAbove(path: string, read = readTable): string | undefined {
  const mounts = mountsIn(read('/proc/self/mountinfo')).filter(({ type }) => type !== 'autofs')
  if (mounts.length === 0) return undefined
  return rowsOf(read('/etc/fstab'))
    .flatMap(([, point = '']) => (point.startsWith('/') ? withoutLinks(unescaped(point)) : []))
    .filter((point) => point !== '/' && isAtOrAbove(point, path))
    .filter((point) => !mounts.some((mount) => mount.point === point))
    .toSorted((a, b) => b.length - a.length)[0]
}

/** Returns the names of the volumes in /etc/crypttab that are not open. */
const lockedVolumes = (read: ReadTable): string[] =>
  rowsOf(read('/etc/crypttab'))
    .map(([name = '']) => name)
    .filter((name) => !existsSync(join('/dev/mapper', name)))

const rowsOf = (table: string): string[][] =>
  table
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'))
    .map((line) => line.split(/\s+/))

/** Resolves symbolic links as `realpath` does, but also those that lead into a file system that is not mounted. */
function withoutLinks(path: string, budget = { links: LINKS_MAX }): string {
  const whole = resolve(path)
  if (whole === '/') return whole
  const parent = withoutLinks(dirname(whole), budget)
  const here = join(parent, basename(whole))
  try {
    const target = readlinkSync(here)
    return budget.links-- > 0 ? withoutLinks(resolve(parent, target), budget) : here
  } catch {
    return here
  }
}
