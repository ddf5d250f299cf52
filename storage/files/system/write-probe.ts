/** Tests file systems with a synced write, because most other calls to a dead device or server are answered from the cache. */
import { constants } from 'node:fs'
import { open, stat, statfs, unlink } from 'node:fs/promises'
import { join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { exists, fileFailure } from './durable.ts'
import { lacksInodes } from './inodes.ts'

/**
 * Overwrites the file `probe` in a folder. Without `writesData` the file is only opened for writing and synced, which
 * does not wear flash storage, and still fails on a read-only file system.
 */
export async function writeProbe(folder: string, writesData = true): Promise<void> {
  await using file = await open(join(folder, 'probe'), constants.O_WRONLY | constants.O_CREAT, 0o600)
  if (writesData) await file.write('godwit\n', 0)
  // Deleting a file that does not exist changes nothing, but waits like a write while the file system is frozen.
  else await unlink(join(folder, 'probe.absent')).catch(() => {})
  await file.datasync()
}

/**
 * Probes the data folder, and its folder of disks if that is on another file system.
 * @throws GodwitError DISK_FULL, IO
 */
export async function probeDataFolder(folder: string, writesData: boolean): Promise<void> {
  await probeFileSystem(folder, writesData)
  const disks = join(folder, 'disks')
  if ((await exists(disks)) && (await stat(disks)).dev !== (await stat(folder)).dev)
    await probeFileSystem(disks, writesData)
}

async function probeFileSystem(path: string, writesData: boolean): Promise<void> {
  // An overwrite needs no free block and no free inode. A file system that does not count them reports a total of 0.
  const room = await statfs(path)
  if (room.blocks > 0 && room.bavail === 0) throw new GodwitError({ code: 'DISK_FULL', path })
  if (lacksInodes(room)) throw new GodwitError({ code: 'DISK_FULL', path, lacksInodes: true })
  await writeProbe(path, writesData).catch((error: unknown) => {
    throw new GodwitError(fileFailure(error, path))
  })
}
