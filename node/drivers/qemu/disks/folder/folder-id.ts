/**
 * Detects when another folder is at the path of this host's disk folder: an empty mount point, or a disk that was given
 * up and has returned. `disks/id` in the folder and `disks.id` beside it have the same random id. Without `disks.id`
 * the host accepts the folder that it finds.
 *
 * Invariant: the id is durable in the folder before it is recorded beside it.
 */
import { randomUUID } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { failureOf, GodwitError } from '../../../../../protocols/errors.ts'
import { writeWhole } from '../../../../../storage/files/system/durable.ts'
import { idRecordOf, unknownFolderFailure } from '../../../../vm/disks-folder.ts'

export class FolderId {
  /**
   * Whether the folder's id differs from the recorded id. It stays set until the peer restarts, because the folder's
   * contents are read only at startup.
   */
  isUnknown = false
  readonly #folder: string
  readonly #inside: string
  #recorded: string | undefined

  constructor(folder: string) {
    this.#folder = folder
    this.#inside = join(folder, 'id')
  }

  async load(): Promise<void> {
    const found = await readId(this.#inside)
    this.#recorded = await readId(idRecordOf(this.#folder))
    if (this.#recorded === undefined) await this.#accept(found ?? randomUUID())
    else this.isUnknown = found !== this.#recorded
  }

  /**
   * Checks the folder's id again, because a disk can be mounted or unmounted while the peer runs.
   * @throws GodwitError IO if the id differs.
   */
  async check(): Promise<void> {
    if (this.#recorded !== undefined && (await readId(this.#inside)) !== this.#recorded) this.isUnknown = true
    this.refuseUnknown()
  }

  refuseUnknown(): void {
    if (this.isUnknown) throw new GodwitError(unknownFolderFailure(this.#folder))
  }

  async #accept(id: string): Promise<void> {
    try {
      for (const path of [this.#inside, idRecordOf(this.#folder)])
        await writeWhole(path, (file) => file.writeFile(`${id}\n`), 0o600)
      this.#recorded = id
    } catch (error) {
      // These errors are ignored, because a peer must start even on a disk that is full or read-only. Its next start
      // writes the disk folder's id.
      if (!['DISK_FULL', 'IO'].includes(failureOf(error).code)) throw error
    }
  }
}

async function readId(path: string): Promise<string | undefined> {
  try {
    return (await readFile(path, 'utf8')).trim()
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
}
