/** Tracks the progress of a driver's long disk operations, for `workOn` (../driver.ts). */
import type { DiskWork } from '../../../protocols/disk-work.ts'
import type { VmId } from '../../../protocols/ids.ts'

export type OnProgress = (doneBytes: number, totalBytes: number) => void

type Entry = { readonly vm: VmId; work?: DiskWork }

export class WorkInProgress {
  readonly #open = new Set<Entry>()

  /** Returns the VM's newest operation that has reported any progress. */
  of(vm: VmId): DiskWork | undefined {
    return [...this.#open].findLast((each) => each.vm === vm && each.work !== undefined)?.work
  }

  /**
   * Runs an operation, and records its progress while it lasts.
   * @param subject The id of a VM, or the name of one of its copies, which begins with the id and a dot.
   */
  async track<T>(
    subject: string,
    name: DiskWork['name'],
    run: (onProgress: OnProgress) => Promise<T>,
  ): Promise<T> {
    const entry: Entry = { vm: subject.split('.')[0] ?? '' }
    this.#open.add(entry)
    try {
      return await run((doneBytes, totalBytes) => void (entry.work = { name, doneBytes, totalBytes }))
    } finally {
      this.#open.delete(entry)
    }
  }
}
