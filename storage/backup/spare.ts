/** A repository in a folder keeps a file that only takes up room. A sweep has to copy before it can delete, so on a full disk it deletes that file first. */
import { randomBytes } from 'node:crypto'
import { GodwitError } from '../../protocols/errors.ts'
import { DISK_IS_FULL, isFolder, type Objects } from './objects.ts'

const FOLDER = 'spare/'
const SPARE = `${FOLDER}room`
/** Half a pack: a sweep begins with the pack of which least is needed, and goes on in the room that this frees. */
const SPARE_BYTES = 4 * 1024 ** 2

/** Never fails, because the disk may have no room for it. Random bytes take their room also where a file system compresses. */
export async function keepSpare(objects: Objects): Promise<void> {
  if (!isFolder(objects.place)) return
  try {
    // A peer that was killed while it wrote has left a shorter file under another name.
    const files = await objects.list(FOLDER)
    if (!files.some(({ name }) => name === SPARE)) await objects.put(SPARE, randomBytes(SPARE_BYTES))
  } catch (error) {
    if (!(error instanceof GodwitError)) throw error
  }
}

/** Runs `work` once more without the spare file if the disk was full. */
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
