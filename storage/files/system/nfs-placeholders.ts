/**
 * An NFS client cannot delete a name that is in use, for example by an open file or a bind mount. It renames the file to
 * `.nfsNUMBER` instead (a "silly rename"), and deletes that *placeholder* when the use ends. A placeholder counts as a
 * hard link, so on NFS the link count alone does not tell whether a file has been deleted.
 */
import { type FileHandle, glob, readlink, statfs, unlink } from 'node:fs/promises'
import { join } from 'node:path'
import { isSameFile } from './same-file.ts'

/** The type that `statfs` reports for NFS. */
const NFS = 0x6969
const PLACEHOLDER = /\/\.nfs[0-9a-f]{24}$/

export const isOnNfs = async (path: string): Promise<boolean> => (await statfs(path)).type === NFS

/** Lists the placeholders at any depth below a folder. On other file systems than NFS it reads no folder. */
export async function placeholdersBelow(folder: string): Promise<string[]> {
  if (!(await isOnNfs(folder))) return []
  const names = await Array.fromAsync(glob('**/.nfs*', { cwd: folder }))
  return names.map((name) => join(folder, name)).filter((path) => PLACEHOLDER.test(path))
}

/**
 * Counts the placeholders that are links to the file at `path`. The caller must list the placeholders, then read the
 * file's link count, and then call this function. Each counted placeholder was then part of that link count.
 */
export async function placeholdersOf(path: string, placeholders: readonly string[]): Promise<number> {
  let count = 0
  for (const placeholder of placeholders) if (await isSameFile(path, placeholder)) count++
  return count
}

/** Returns whether an open file has no name any more, other than the placeholder under which it is open. */
export async function isDeleted(file: FileHandle): Promise<boolean> {
  const name = await readlink(`/proc/self/fd/${file.fd}`).catch(() => '')
  return (await file.stat()).nlink === (PLACEHOLDER.test(name) ? 1 : 0)
}

/** Deletes the placeholders that a crash of this host has left on the server. The kernel refuses to delete those that are in use. */
export async function deleteLeftPlaceholders(folder: string): Promise<void> {
  for (const path of await placeholdersBelow(folder)) await unlink(path).catch(() => {})
}
