/**
 * Reserves space for merges on the file system of one disk folder. A guest that rewrites its data can fill that file
 * system. Only a merge frees the space again, but a merge has to write first. So a file of random bytes occupies some
 * space in advance.
 *
 * A merge that lacks space *draws* on that file: it renames `reserve` to `reserve.drawn`, and halves it. The file gets
 * its first name back when it has its full size again. Only half is drawn at a time, because a running guest may take
 * that space before the merge does. That guest is then paused.
 *
 * Invariant: a guest that a full disk has paused stays paused while the file is named `reserve.drawn`
 * (`hasRoomForGuest`).
 */
import { randomBytes } from 'node:crypto'
import { appendFile, open, rename, stat, truncate } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { exists } from '../../../../../storage/files/system/durable.ts'
import { freeBytes } from '../../../common/host-files.ts'
import { turns } from '../../../common/waits.ts'
import { reserveBytesFor, WORKING_BYTES } from './policy.ts'

const WHOLE = 'reserve'
const DRAWN = 'reserve.drawn'
/**
 * The reserve file grows by this much at a time. It holds random bytes, because zeros take no space on a compressing
 * file system.
 */
const PIECE_BYTES = 1024 ** 2

/**
 * Returns whether a guest that a full disk has paused may resume. Space that an overlay merge has drawn from the
 * reserve file for merges does not count as free.
 * @param overlay The file that the guest writes: `vms/VM/diskN.qcow2` in a folder of disks.
 */
export async function hasRoomForGuest(overlay: string): Promise<boolean> {
  const reserve = new MergeReserve(join(overlay, '../../..'))
  return !(await reserve.isDrawn()) && (await freeBytes(dirname(overlay))) >= WORKING_BYTES
}

export class MergeReserve {
  readonly #folder: string
  readonly #inTurn = turns()
  #wantedBytes = reserveBytesFor([])

  constructor(folder: string) {
    this.#folder = folder
  }

  isDrawn(): Promise<boolean> {
    return exists(join(this.#folder, DRAWN))
  }

  /**
   * Returns whether the file system has less free space than a merge may need.
   * @param hasFailed Whether a merge has just failed for lack of space.
   */
  async isShort(hasFailed: boolean): Promise<boolean> {
    return (await freeBytes(this.#folder)) < (hasFailed ? this.#wantedBytes : WORKING_BYTES)
  }

  /**
   * Frees half of the disk space that is reserved for merges of overlays. Returns false if the reserve was already
   * empty.
   */
  draw(): Promise<boolean> {
    return this.#inTurn(async () => {
      const { bytes, path } = await this.#file()
      if (bytes === 0) return false
      const drawn = join(this.#folder, DRAWN)
      await rename(path, drawn)
      await using file = await open(drawn, 'r+')
      await file.truncate(bytes > PIECE_BYTES ? Math.floor(bytes / 2) : 0)
      // The sync is needed because some file systems reuse freed blocks only after their journal is written.
      await file.sync()
      return true
    })
  }

  /**
   * Resizes the reserve file towards `wantedBytes`, but leaves the free space that a running merge needs. It never
   * fails.
   */
  refill(wantedBytes = this.#wantedBytes): Promise<void> {
    this.#wantedBytes = wantedBytes
    return this.#inTurn(() => this.#refill()).catch(() => {})
  }

  async #refill(): Promise<void> {
    const { bytes, path } = await this.#file()
    for (let size = bytes; size < this.#wantedBytes; size += PIECE_BYTES) {
      if ((await freeBytes(this.#folder)) < WORKING_BYTES + PIECE_BYTES) return
      await appendFile(path, randomBytes(PIECE_BYTES), { mode: 0o600 })
    }
    // The truncation releases XFS's preallocation past the end of a growing file, which is as large as the file itself.
    if (bytes < this.#wantedBytes) await truncate(path, (await stat(path)).size)
    if (bytes > 2 * this.#wantedBytes) await truncate(path, this.#wantedBytes)
    if (path.endsWith(DRAWN)) await rename(path, join(this.#folder, WHOLE))
  }

  async #file(): Promise<{ path: string; bytes: number }> {
    const path = join(this.#folder, (await this.isDrawn()) ? DRAWN : WHOLE)
    const found = await stat(path).catch(() => undefined)
    return { path, bytes: found?.size ?? 0 }
  }
}
