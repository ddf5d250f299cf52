/**
 * Stores a host's record (a "note") of each workload of a driver program, in one file each. A note is written only when
 * its workload is created, starts or ends.
 */
import { mkdir, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { epoch } from '../../../protocols/epoch.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { boolean, type Of, record } from '../../../protocols/shape.ts'
import { PARTIAL, writeWhole } from '../../../storage/files/system/durable.ts'
import { specText } from '../../state/vm-spec.ts'
import { turnsByKey } from '../common/waits.ts'

/**
 * The record of one workload. `epoch` and `spec` are from its last start. `isMade` is true if the program's `create`
 * made the workload.
 */
const note = record({ epoch, spec: specText, isMade: boolean, isAlive: boolean })

export type Note = Of<typeof note>

export type Notes = {
  readonly found: ReadonlyMap<VmId, Note>
  /** Writes the record of a workload, or deletes the record if `note` is undefined. */
  write(vm: VmId, note: Note | undefined): Promise<void>
}

export async function openNotes(folder: string): Promise<Notes> {
  await mkdir(folder, { recursive: true, mode: 0o700 })
  const found = new Map<VmId, Note>()
  for (const vm of await readdir(folder)) {
    try {
      if (vm.endsWith(PARTIAL)) await rm(join(folder, vm))
      else found.set(vm, note(JSON.parse(await readFile(join(folder, vm), 'utf8')), vm))
    } catch {
      // An unreadable record is skipped. The workload is still found through its grant, and is treated as not created
      // by Godwit.
    }
  }
  const inTurn = turnsByKey<VmId>()
  return {
    found,
    write: (vm, next) =>
      inTurn(vm, () =>
        next === undefined
          ? rm(join(folder, vm), { force: true })
          : writeWhole(join(folder, vm), (file) => file.writeFile(JSON.stringify(next))),
      ),
  }
}
