/**
 * Moves the disks of a VM to the disk folder of another pool:
 *
 *   while the guest runs: write the bases there, from the store ─▶ once it is off: copy the other files ─▶ rename ─▶ delete the old ones
 *
 * Invariant: no guest starts between the last two steps. So if a crash leaves the disks in both folders, both copies
 * are equal.
 */
import { link, mkdir, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { ImageId, VmId } from '../../../../../protocols/ids.ts'
import { GodwitError } from '../../../../../protocols/errors.ts'
import { DEFAULT_POOL } from '../../../../../protocols/pools.ts'
import { dataBytesOf } from '../../../../../storage/images/manifest.ts'
import { exists, PARTIAL, syncFolder } from '../../../../../storage/files/system/durable.ts'
import { copySparse } from '../../../../../storage/files/system/sparse-files.ts'
import { allocatedBytes, manifestOf, spareBytes } from '../../../common/host-files.ts'
import { idle } from '../../../common/waits.ts'
import { baseName, baseOf, deleteLent, layerName } from '../files/layers.ts'
import { diskPath } from '../files/overlays.ts'
import type { Inventory } from './inventory.ts'
import { readyToOpen, refuseInUse } from './records.ts'
import { adopt } from './vm-disks.ts'

const PROGRESS_MS = 1_000

export const basesIn = (here: Inventory, vm: VmId): ImageId[] =>
  (here.vms.get(vm) ?? []).flatMap((disk) => baseOf(disk) ?? [])

/**
 * Checks that the destination folder has space for the parts of a VM's disks that it does not have yet.
 * @param name The VM's name, for the message.
 * @throws GodwitError QUOTA when `to` lacks that space.
 */
export async function checkPoolChange(from: Inventory, to: Inventory, vm: VmId, name: string): Promise<void> {
  let neededBytes = await ownFilesBytes(from, vm)
  for (const image of new Set(basesIn(from, vm))) {
    if (await exists(to.bases.path(image))) continue
    const dataBytes = dataBytesOf(await manifestOf(image, from.stores))
    neededBytes += Math.max(0, dataBytes - (await to.bases.bytes(image)))
  }
  const freeBytes = Math.max(0, Math.floor(await spareBytes(to.folder)))
  if (neededBytes <= freeBytes) return
  const pool = to.pool?.name ?? DEFAULT_POOL
  throw new GodwitError({
    code: 'QUOTA',
    what: name,
    pool,
    neededBytes,
    freeBytes,
    usedBytes: 0,
    quotaBytes: null,
  })
}

/**
 * Returns the size of the files that are copied once the guest is off: the overlays, and any base that a merge is
 * writing.
 */
async function ownFilesBytes(here: Inventory, vm: VmId): Promise<number> {
  const folder = here.pathOf('vms', vm)
  let bytes = 0
  for (const [slot, disk] of (here.vms.get(vm) ?? []).entries()) {
    bytes += await allocatedBytes(diskPath(folder, slot))
    if (disk.layers !== undefined)
      bytes += await allocatedBytes(join(folder, layerName(slot, disk.layers.number)))
    if (baseOf(disk) === undefined) bytes += await allocatedBytes(join(folder, baseName(slot, disk)))
  }
  return bytes
}

/**
 * Moves a stopped VM's disks to another folder. Nothing else may work on the disks meanwhile.
 * @throws GodwitError ILLEGAL_STATE while the guest runs; QUOTA; DISK_FULL
 */
export async function changePool(from: Inventory, to: Inventory, vm: VmId): Promise<void> {
  const disks = from.vms.get(vm)
  const folder = from.pathOf('vms', vm)
  const partial = to.pathOf('vms', `${vm}${PARTIAL}`)
  if (disks === undefined) return
  for (const { id } of [from, to]) await id.check()
  await refuseInUse(vm, folder, disks, 'moved to another pool')
  await readyToOpen(vm, folder, disks)
  await deleteLent(folder)
  await checkPoolChange(from, to, vm, vm)
  await using _bases = await to.expect(basesIn(from, vm))
  await to.completeBases(vm, basesIn(from, vm))
  await rm(partial, { recursive: true, force: true })
  await mkdir(partial, { mode: 0o700 })
  try {
    for (const [slot, disk] of disks.entries()) {
      const image = disk.layers?.own === undefined ? undefined : baseOf(disk)
      if (image !== undefined) await link(to.bases.path(image), join(partial, baseName(slot, disk)))
    }
    const totalBytes = await ownFilesBytes(from, vm)
    await to.work.track(vm, 'writing', (onProgress) =>
      copyRest(folder, partial, (done) => onProgress(Math.min(done, totalBytes), totalBytes)),
    )
    await to.inTurn(() => adopt(to, vm, partial, [...disks], from.origins.get(vm)))
  } finally {
    await rm(partial, { recursive: true, force: true })
  }
  await from.inTurn(() => from.delete('vms', vm))
}

/** Copies the files that `to` lacks, and syncs them. */
async function copyRest(from: string, to: string, onProgress: (doneBytes: number) => void): Promise<void> {
  const present = await readdir(to)
  const names = (await readdir(from)).filter((name) => !present.includes(name))
  const bytesIn = async (folder: string): Promise<number> =>
    (await Promise.all(names.map((name) => allocatedBytes(join(folder, name))))).reduce((a, b) => a + b, 0)
  const ended = new AbortController()
  const copied = copySparse(
    names.map((name) => join(from, name)),
    to,
  ).finally(() => ended.abort())
  copied.catch(() => {})
  while (!ended.signal.aborted) {
    onProgress(await bytesIn(to))
    await idle(PROGRESS_MS, ended.signal)
  }
  await copied
  for (const name of await readdir(to, { recursive: true })) await syncFolder(join(to, name))
  await syncFolder(to)
}
