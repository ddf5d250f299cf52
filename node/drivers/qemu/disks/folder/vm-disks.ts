/**
 * Creates, changes, archives and removes the disks of VMs in one folder. Call each function within that folder's
 * `inTurn`.
 */
import { randomUUID } from 'node:crypto'
import { mkdir, rename, rm } from 'node:fs/promises'
import type { DiskLabels } from '../../../../../protocols/disk-label.ts'
import { type DiskState, imagesOf } from '../../../../../protocols/disk-state.ts'
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { VmId } from '../../../../../protocols/ids.ts'
import { exists, PARTIAL, syncFolder } from '../../../../../storage/files/system/durable.ts'
import type { DiskChange } from '../../../../vm/disk-slots.ts'
import { addedDisks } from '../../../../vm/disk-state.ts'
import { manifestOf } from '../../../common/host-files.ts'
import type { KeptCopyDetails } from '../../../disks.ts'
import { finishSwap, growOverlay, nextPath } from '../files/changed-overlays.ts'
import { putVariables } from '../../firmware/firmware-files.ts'
import type { DiskFile } from '../../machine.ts'
import { deleteOthers } from '../files/layers.ts'
import { createOverlay, diskPath, overlayBytes } from '../files/overlays.ts'
import type { Disk } from './staged-disks.ts'
import type { Inventory } from './inventory.ts'
import { finishFreezes, madeFrom, readRecord, readyToOpen, refuseInUse, writeRecord } from './records.ts'

export type Extras = { readonly variables: Uint8Array | undefined; readonly origin: string | undefined }

/** Changes the disks that the QEMU of a running guest has open (../../hot-plug.ts). */
export type OpenDisks = {
  /** Grows a disk, and returns its resulting size. */
  grow(slot: number, bytes: number): Promise<number>
  replace(slot: number, overlay: string, base: string): Promise<void>
}

export async function prepare(
  here: Inventory,
  vm: VmId,
  sources: DiskState,
  extras: Extras,
): Promise<DiskFile[]> {
  await here.id.check()
  const folder = here.pathOf('vms', vm)
  const existing = here.vms.get(vm)
  await readyToOpen(vm, folder, existing ?? [])
  // A restore must work for a VM whose disks.json is lost. The old folder is moved to `kept/`, because its files may
  // still be useful.
  if (existing === undefined && extras.origin !== undefined && (await exists(folder))) {
    here.hasUnreadable = true
    await rename(folder, here.pathOf('kept', `${vm}.unread-${randomUUID()}`))
  }
  const staged = existing === undefined ? here.staged.find(vm, sources) : undefined
  const added = existing === undefined ? [] : addedDisks(existing.map(madeFrom), sources)
  const sockets = await here.sockets([...(existing ?? staged ?? sources), ...added])
  if (staged !== undefined) {
    await putVariables(here.staged.folder(vm), extras.variables)
    await writeRecord(here.staged.folder(vm), { version: 1, disks: staged, origin: extras.origin })
    await adopt(here, vm, here.staged.folder(vm), staged, extras.origin, () => here.staged.release(vm))
  } else if (existing === undefined) {
    await inNewFolder(here, vm, extras.origin, async (partial) => {
      await putVariables(partial, extras.variables)
      return createOverlays(here, partial, [], sources, extras.origin)
    })
    // Any staged disks have other content, so they are deleted. That is not awaited, because it needs the queue in
    // which this call runs.
    void here.staged.drop(vm).catch(() => {})
  } else {
    await putVariables(folder, extras.variables)
    if (added.length > 0)
      await here.writing(folder, async () =>
        here.vms.set(
          vm,
          await createOverlays(here, folder, here.vms.get(vm) ?? [], added, here.origins.get(vm)),
        ),
      )
  }
  await here.upkeep.measure(here.setOf('vms', vm))
  return (here.vms.get(vm) ?? []).map(({ image }, index) => {
    const socket = sockets[index]
    const mode = here.bases.isIncomplete(image) && ({ mode: 'early' } as const)
    const served = socket === undefined ? {} : { served: { socket, base: here.bases.path(image), ...mode } }
    return { path: diskPath(folder, index), format: 'qcow2', ...served }
  })
}

/**
 * Renames a complete folder so that it becomes the folder of the VM's disks.
 * @param renamed Is called in the same turn of the event loop in which the disks are registered.
 */
export async function adopt(
  here: Inventory,
  vm: VmId,
  folder: string,
  disks: Disk[],
  origin: string | undefined,
  renamed = (): void => {},
): Promise<void> {
  await rename(folder, here.pathOf('vms', vm))
  here.origins.set(vm, origin)
  here.vms.set(vm, disks)
  renamed()
  await syncFolder(here.pathOf('vms'))
}

async function inNewFolder(
  here: Inventory,
  vm: VmId,
  origin: string | undefined,
  fill: (folder: string) => Promise<Disk[]>,
): Promise<void> {
  const partial = here.pathOf('vms', `${vm}${PARTIAL}`)
  await rm(partial, { recursive: true, force: true })
  await mkdir(partial, { mode: 0o700 })
  try {
    await adopt(here, vm, partial, await fill(partial), origin)
  } finally {
    await rm(partial, { recursive: true, force: true })
  }
}

/**
 * Creates overlays for the `added` disks, then writes disks.json. An existing overlay that the record does not name was
 * left by a crash, and is replaced.
 */
async function createOverlays(
  { stores }: Inventory,
  folder: string,
  existing: readonly Disk[],
  added: DiskState,
  origin: string | undefined,
): Promise<Disk[]> {
  const disks = [...existing]
  for (const { image, bytes } of added) {
    const manifest = await manifestOf(image, stores)
    const size = overlayBytes(bytes, manifest.bytes)
    await createOverlay(diskPath(folder, disks.length), image, size, manifest)
    disks.push({ image, bytes: size })
  }
  await writeRecord(folder, { version: 1, disks, origin })
  return disks
}

/**
 * Grows, adds or replaces disks of a VM.
 * @param open The operations on the running guest's QEMU. It is absent while the guest is off.
 */
export async function change(
  here: Inventory,
  vm: VmId,
  changes: readonly DiskChange[],
  open?: OpenDisks,
  renewal?: string,
): Promise<void> {
  const folder = here.pathOf('vms', vm)
  const old = here.vms.get(vm)
  if (old === undefined) throw new GodwitError({ code: 'NOT_FOUND', what: 'disk', name: vm })
  await here.id.check()
  if (open === undefined) await refuseInUse(vm, folder, old, 'changed')
  await finishFreezes(vm, folder, old)
  const disks = [...old]
  const swap = randomUUID()
  for (const { bytes: wanted, image, slot } of changes) {
    const path = diskPath(folder, slot)
    const before = old[slot]
    if (image === undefined) {
      if (before !== undefined)
        disks[slot] = { ...before, bytes: await (open?.grow(slot, wanted) ?? growOverlay(path, wanted)) }
      continue
    }
    const manifest = await manifestOf(image, here.stores)
    const bytes = overlayBytes(wanted, manifest.bytes)
    await createOverlay(nextPath(path, swap), image, bytes, manifest)
    await open?.replace(slot, nextPath(path, swap), here.bases.path(image))
    const isAdded = before === undefined || before.later === 'added'
    disks[slot] = {
      image,
      bytes,
      ...(isAdded ? { later: 'added' } : { later: 'replaced', madeFrom: madeFrom(before) }),
    }
  }
  if (renewal !== undefined) for (const [slot, disk] of disks.entries()) disks[slot] = { ...disk, renewal }
  await syncFolder(folder)
  await writeRecord(folder, { version: 1, disks, origin: here.origins.get(vm), swap })
  here.vms.set(vm, disks)
  await finishSwap(folder, swap)
  for (const { image, slot } of changes) if (image !== undefined) await deleteOthers(folder, slot, undefined)
  await here.deleteUnusedBases(old)
}

/** Writes labels into disks.json. A merge may run meanwhile, so everything else stays as the file has it. */
export function writeLabels(here: Inventory, vm: VmId, labels: DiskLabels): Promise<void> {
  const folder = here.pathOf('vms', vm)
  return here.writing(folder, async () => {
    await here.id.check()
    const disks = here.vms.get(vm)
    const record = await readRecord(folder)
    if (!disks || !record) throw new GodwitError({ code: 'NOT_FOUND', what: 'disk', name: vm })
    const labelled = (disk: Disk, slot: number): Disk => ({ ...disk, label: labels[slot] })
    await writeRecord(folder, { ...record, disks: record.disks.map(labelled) })
    Object.assign(disks, disks.map(labelled))
  })
}

export async function archive(
  here: Inventory,
  vm: VmId,
  label: string,
  { atMs, content, point }: KeptCopyDetails,
  isTaken: (name: string) => boolean,
): Promise<void> {
  const disks = here.vms.get(vm)
  if (disks === undefined) return
  await refuseInUse(vm, here.pathOf('vms', vm), disks)
  await here.id.check()
  const plain = `${vm}.${label.replaceAll(/[^A-Za-z0-9.:_-]/g, '_').slice(0, 100)}`
  let name = plain
  for (let number = 2; isTaken(name); number++) name = `${plain}.${number}`
  const details = { atMs, content: imagesOf(content), ...(point && { point }) }
  // On a full disk the details of the kept copy (the VM's archived disks) cannot be written to disks.json. The copy is
  // kept without `content`, so it is never deleted for space.
  await writeRecord(here.pathOf('vms', vm), { version: 1, disks, kept: details }).catch(
    () => (details.content = []),
  )
  await rename(here.pathOf('vms', vm), here.pathOf('kept', name))
  here.vms.delete(vm)
  here.kept.set(name, disks)
  here.keptDetails.set(name, details)
  await syncFolder(here.pathOf('kept'))
  await syncFolder(here.pathOf('vms'))
}

export async function remove(here: Inventory, vm: VmId): Promise<void> {
  const disks = here.vms.get(vm)
  if (disks === undefined) return
  await refuseInUse(vm, here.pathOf('vms', vm), disks)
  await here.delete('vms', vm)
}
