/**
 * Restores hard links to reclaim the space that a folder of disks takes twice after it was copied without its hard
 * links. A merged disk has two names for its top overlay (../files/layers.ts) and two for its base, and such a copy
 * makes a file of each name.
 */
import { join } from 'node:path'
import { exists } from '../../../../../storage/files/system/durable.ts'
import { isSameFile } from '../../../../../storage/files/system/same-file.ts'
import { baseName, layerName, linkAs } from '../files/layers.ts'
import { diskPath } from '../files/overlays.ts'
import type { DiskSet } from '../merging/upkeep.ts'
import type { Inventory } from './inventory.ts'

export async function rejoinNames(here: Inventory): Promise<void> {
  for (const set of here.allSets())
    for (const slot of set.disks().keys()) {
      const isSplit = (await splitNames(here, set, slot)).length > 0
      if (!isSplit) continue
      const rejoin = async (): Promise<void> => {
        for (const [path, name] of await splitNames(here, set, slot)) await linkAs(path, name)
      }
      await here.upkeep.without(set.name, () => here.inTurn(rejoin))
    }
}

/**
 * Returns pairs of a disk's file and a name that should be a hard link to it, but is a separate file. Nothing reads
 * those separate files.
 */
async function splitNames(
  here: Inventory,
  { disks, folder }: DiskSet,
  slot: number,
): Promise<[string, string][]> {
  const disk = disks()[slot]
  // A disk whose overlay is being merged is skipped, because the merge deletes the duplicate names of its top overlay
  // and its base file anyway.
  if (disk?.layers?.state !== 'merged') return []
  const { content, number } = disk.layers
  const names: [string, string][] = [[diskPath(folder, slot), join(folder, layerName(slot, number + 1))]]
  if (!here.isUsed(content, [disk]))
    names.push([join(folder, baseName(slot, disk)), here.bases.path(content)])
  const split: [string, string][] = []
  for (const [path, name] of names)
    if ((await exists(name)) && !(await isSameFile(path, name))) split.push([path, name])
  return split
}
