/** Measures the space that the disks in one folder take, and checks whether new disks fit. */
import { stat, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { ImageId } from '../../../../../protocols/ids.ts'
import { allocatedBytes, spareBytes } from '../../../common/host-files.ts'
import type { FolderUsage, ImageData } from '../../../disks.ts'
import { baseName, baseOf, layerName } from '../files/layers.ts'
import { diskPath } from '../files/overlays.ts'
import type { Disk } from './staged-disks.ts'
import { type Inventory, type Kind, KINDS } from './inventory.ts'
import { sharedBaseOf } from './records.ts'

/** Returns the image of a disk's base if disks other than `disks` use that base too. */
const sharedIn = (here: Inventory, disks: readonly Disk[], disk: Disk): ImageId | undefined =>
  here.isUsed(baseOf(disk) ?? '', disks) ? baseOf(disk) : undefined

/** Returns the bytes that deleting the named disks would free. */
export async function ownBytes(here: Inventory, kind: Kind, name: string): Promise<number> {
  const disks = here[kind].get(name) ?? []
  const folder = here.pathOf(kind, name)
  const unshared = disks.filter((disk) => sharedIn(here, disks, disk) === undefined)
  let bytes = 0
  for (const [slot, disk] of disks.entries()) {
    const { layers } = disk
    const frozen = layers === undefined ? [] : [layerName(slot, layers.number)]
    const own = layers?.own !== undefined && unshared.includes(disk) ? [baseName(slot, disk)] : []
    for (const path of [diskPath(folder, slot), ...[...frozen, ...own].map((file) => join(folder, file))])
      bytes += await allocatedBytes(path)
  }
  for (const image of new Set(unshared.flatMap((disk) => sharedBaseOf(disk) ?? [])))
    bytes += await here.bases.bytes(image)
  return bytes
}

export async function usageOf(here: Inventory): Promise<FolderUsage> {
  const items: FolderUsage['items'][number][] = []
  const shared = new Set<ImageId>()
  for (const kind of KINDS)
    for (const [name, disks] of here[kind]) {
      items.push({ kind, name, bytes: await ownBytes(here, kind, name) })
      for (const disk of disks) shared.add(sharedIn(here, disks, disk) ?? '')
    }
  for (const name of shared)
    if (name !== '') items.push({ kind: 'bases', name, bytes: await here.bases.bytes(name) })
  const { bavail, blocks, bsize } = await statfs(here.folder)
  return { totalBytes: blocks * bsize, freeBytes: bavail * bsize, items }
}

/**
 * Checks that disks made from `images` can fit in the folder.
 * @throws GodwitError QUOTA when they do not fit, even with the space that kept copies and the chunk store currently
 * take.
 */
export async function checkRoom(here: Inventory, what: string, images: readonly ImageData[]): Promise<void> {
  const lacking = new Map(
    images.flatMap(({ dataBytes, image }) => (here.isUsed(image) ? [] : [[image, dataBytes]])),
  )
  const neededBytes = lacking.values().reduce((sum, bytes) => sum + bytes, 0)
  const freeBytes = Math.max(0, Math.floor(await spareBytes(here.folder)))
  if (neededBytes <= freeBytes) return
  const { chunks } = here.stores
  const isBeside = (await stat(chunks.segmentFiles.home)).dev === (await stat(here.folder)).dev
  let usedBytes = isBeside ? chunks.bytes() : 0
  for (const name of here.kept.keys()) usedBytes += await ownBytes(here, 'kept', name)
  if (neededBytes > freeBytes + usedBytes)
    throw new GodwitError({ code: 'QUOTA', what, neededBytes, freeBytes, usedBytes, quotaBytes: null })
}
