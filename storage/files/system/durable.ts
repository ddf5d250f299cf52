/** Writes files atomically, so that they survive a power cut. */
import type { Stats } from 'node:fs'
import { access, mkdir, open, readdir, rename, stat, unlink, type FileHandle } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { failureOf, type Failure, GodwitError } from '../../../protocols/errors.ts'
import { lacksInodesAt } from './inodes.ts'

/** The suffix of files that are being written, or that a crashed process has left unfinished. */
export const PARTIAL = '.partial'

let serial = 0

/**
 * Fills a new file beside `path`, and renames it once it is on disk. Leaves nothing if `fill` throws. Without `mode`
 * the new file gets the mode and owner of the one that it replaces.
 */
export async function writeWhole<T>(
  path: string,
  fill: (file: FileHandle) => Promise<T>,
  mode?: number,
): Promise<T> {
  const partial = `${path}.${process.pid}-${++serial}${PARTIAL}`
  try {
    const replaced = await stat(path).catch(() => undefined)
    // Only regular files are replaced. Replacing /dev/null, for example, would break every program on the host.
    if (replaced?.isFile() === false)
      throw new GodwitError({ code: 'IO', path, why: 'is not a regular file' })
    const file = await open(partial, 'wx', mode ?? (replaced === undefined ? 0o666 : 0o600))
    let value: T
    try {
      if (mode === undefined && replaced !== undefined) await keepAccess(file, replaced)
      value = await fill(file)
      await file.sync()
    } finally {
      await file.close()
    }
    await rename(partial, path)
    await syncFolder(dirname(path))
    return value
  } catch (error) {
    await unlink(partial).catch(() => {})
    throw namingFullDisk(error, path)
  }
}

/**
 * Like `writeWhole`, for a file that only its owner may read. The new file keeps the owner of the one that it replaces,
 * so that a user can create a file for a peer that runs as root.
 */
export async function writeForOwner<T>(path: string, fill: (file: FileHandle) => Promise<T>): Promise<T> {
  const replaced = await stat(path).catch(() => undefined)
  const fillOwned = async (file: FileHandle): Promise<T> => {
    // The change of the owner fails unless this process runs as root. The file then belongs to the process's user.
    if (replaced !== undefined) await file.chown(replaced.uid, replaced.gid).catch(() => {})
    return fill(file)
  }
  return writeWhole(path, fillOwned, 0o600)
}

/**
 * Adds `path` to a disk-full error. The error of a write to an open file has no path, and the operator needs to know
 * which disk is full.
 */
export function namingFullDisk(error: unknown, path: string): unknown {
  if (failureOf(error).code === 'DISK_FULL') (error as NodeJS.ErrnoException).path ??= path
  return error
}

/** Gives the new file the owner, group and mode of the old one. */
async function keepAccess(file: FileHandle, { gid, mode, uid }: Stats): Promise<void> {
  const isOwned = await file.chown(uid, gid).then(
    () => true,
    () => false,
  )
  // If the old group could not be kept, the group permissions are cleared, so that they do not pass to another group.
  await file.chmod(mode & (isOwned ? 0o777 : 0o707))
}

/**
 * Returns the first capture group of `named` for each matching file in a folder. Also deletes the files that `isLeft`
 * identifies as leftovers of a crash.
 */
export async function namesIn(
  folder: string,
  named: RegExp,
  isLeft: (file: string) => boolean,
): Promise<Set<string>> {
  await mkdir(folder, { recursive: true })
  const names = new Set<string>()
  for (const file of await readdir(folder)) {
    const name = named.exec(file)?.[1]
    if (name !== undefined) names.add(name)
    else if (isLeft(file)) await unlink(join(folder, file))
  }
  return names
}

/** Makes file names durable: a file's own fsync does not cover its name. */
export async function syncFolder(folder: string): Promise<void> {
  // Windows cannot sync a folder, and the client for laptops runs there.
  if (process.platform === 'win32') return
  const handle = await open(folder, 'r')
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}

/**
 * Converts an error to a failure that names `path`. Errors on open files name no file, and other errors may name the
 * temporary file beside `path`.
 */
export function fileFailure(error: unknown, path: string): Failure {
  const failure = failureOf(error)
  if (failure.code === 'DISK_FULL')
    return { ...failure, path, ...(lacksInodesAt(dirname(path)) && { lacksInodes: true }) }
  return failure.code === 'IO'
    ? { ...failure, path, why: failure.why.replace(/, \w+ '[^']*\.partial'.*/s, '') }
    : failure
}

/** Returns whether a file or folder exists at `path`. */
export const exists = (path: string): Promise<boolean> =>
  access(path).then(
    () => true,
    () => false,
  )
