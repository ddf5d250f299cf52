/**
 * Creates, checks and promotes the disks of synchronous copies (../../pairing/copies.ts) in one disk folder. A copy is
 * identified by the name of its subfolder.
 */
import { access, rename } from 'node:fs/promises'
import { type DiskState, imagesOf } from '../../../../../protocols/disk-state.ts'
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { VmId } from '../../../../../protocols/ids.ts'
import { syncFolder } from '../../../../../storage/files/system/durable.ts'
import { wrongState } from '../../../common/failures.ts'
import { putVariables } from '../../firmware/firmware-files.ts'
import { chainUnder } from '../files/overlay-header.ts'
import { diskPath } from '../files/overlays.ts'
import type { Disk } from './staged-disks.ts'
import type { Inventory } from './inventory.ts'
import { readyToOpen, sharedBaseOf, writeRecord } from './records.ts'
import { adopt, type Extras } from './vm-disks.ts'

/**
 * The description of a synchronous copy to create. `fill` adds files to the copy's folder before the folder gets its
 * final name.
 */
export type NewCopy = {
  readonly state: DiskState
  readonly origin: string
  readonly pool?: string | undefined
  readonly fill: (folder: string) => Promise<void>
}

export async function makeCopy(
  here: Inventory,
  name: string,
  { fill, origin, state }: NewCopy,
): Promise<void> {
  try {
    await here.stage(name, state)
    const folder = here.staged.folder(name)
    const disks = here.staged.find(name, state) ?? []
    await here.completeBases(name, imagesOf(disks))
    for (const index of disks.keys()) await syncFolder(diskPath(folder, index))
    await writeRecord(folder, { version: 1, disks, origin })
    await fill(folder)
    await here.id.check()
    await rename(folder, here.pathOf('copies', name))
    here.copies.set(name, disks)
    here.staged.release(name)
    await syncFolder(here.pathOf('copies'))
  } finally {
    await here.staged.drop(name)
  }
}

function copyNamed(here: Inventory, name: string): Disk[] {
  const disks = here.copies.get(name)
  if (disks === undefined) throw new GodwitError({ code: 'NOT_FOUND', what: 'synchronous copy', name })
  return disks
}

export async function checkCopy(here: Inventory, name: string): Promise<void> {
  await here.id.check()
  await readyToOpen(name, here.pathOf('copies', name), copyNamed(here, name))
  await here.completeBases(
    name,
    copyNamed(here, name).flatMap((disk) => sharedBaseOf(disk) ?? []),
  )
  for (const slot of copyNamed(here, name).keys()) {
    const top = diskPath(here.pathOf('copies', name), slot)
    for (const path of [top, ...(await chainUnder(top))]) await access(path)
  }
}

export async function promoteCopy(
  here: Inventory,
  name: string,
  vm: VmId,
  { origin, variables }: Extras,
): Promise<void> {
  const folder = here.pathOf('copies', name)
  const disks = copyNamed(here, name)
  if (here.vms.has(vm)) throw wrongState(vm, 'on this host with disks of its own', 'taken over')
  await here.id.check()
  await putVariables(folder, variables)
  await adopt(here, vm, folder, disks, origin, () => here.copies.delete(name))
  await syncFolder(here.pathOf('copies'))
  void here.staged.drop(vm).catch(() => {})
}
