/** What a host remembers of each workload of a driver program, one file each. Written only when a workload is made, starts or ends. */
import { mkdir, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { epoch } from '../../../protocols/epoch.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { boolean, type Of, record } from '../../../protocols/shape.ts'
import { PARTIAL, writeWhole } from '../../../storage/files/system/durable.ts'
import { specText } from '../../state/vm-spec.ts'
import { turnsByKey } from '../common/waits.ts'

/** `epoch` and `spec`: of its last start. `isMade`: by the program's `create`. */
const note = record({ epoch, spec: specText, isMade: boolean, isAlive: boolean })

export type Note = Of<typeof note>

export type Notes = {
  readonly found: ReadonlyMap<VmId, Note>
  /** Undefined deletes it. */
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
      // The workload is found by its grant, and counts as one that Godwit did not make.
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
