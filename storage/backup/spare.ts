/**
 * Reserves disk space with a spare file in a backup repository's folder. A sweep (the repository's garbage collection)
 * has to copy before it can delete, so on a full disk it deletes that file first.
 */
import { randomBytes } from 'node:crypto'
import { GodwitError } from '../../protocols/errors.ts'
import { DISK_IS_FULL, isFolder, type Objects } from './objects.ts'

const FOLDER = 'spare/'
const SPARE = `${FOLDER}room`
/**
 * The size of the spare file that reserves disk space in a backup repository. Half a pack file is enough, because a
 * sweep (garbage collection) begins with the pack that has the least live data, and continues in the space that this
 * frees.
 */
const SPARE_BYTES = 4 * 1024 ** 2

/**
 * Creates the spare file if it is missing. Storage errors are ignored, because the disk may be too full for the file.
 * Its bytes are random, so that they take up space on a compressing file system too.
 */
export async function keepSpare(objects: Objects): Promise<void> {
  if (!isFolder(objects.place)) return
  try {
    // The file that reserves disk space is looked up by its exact name, because a peer that was killed while writing it
    // leaves a shorter file under another name.
    const files = await objects.list(FOLDER)
    if (!files.some(({ name }) => name === SPARE)) await objects.put(SPARE, randomBytes(SPARE_BYTES))
  } catch (error) {
    if (!(error instanceof GodwitError)) throw error
  }
}

/**
 * Runs `work`. If it fails because the disk is full, deletes the file that reserves space in the backup repository, and
 * runs `work` once more.
 */
export async function usingSpare<T>(objects: Objects, work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    const { failure } = error instanceof GodwitError ? error : {}
    if (failure?.code !== 'BACKUP_PLACE' || failure.why !== DISK_IS_FULL) throw error
    for (const { name } of await objects.list(FOLDER)) await objects.remove(name)
    return work()
  }
}
