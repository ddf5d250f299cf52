/**
 * Reads and writes disks.json, the record in the folder of a VM's disks, of a kept copy (disks that a VM has left
 * behind) or of a synchronous copy. Also checks the disks before they are opened.
 */
import { join } from 'node:path'
import { z } from 'zod'
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { ImageId, VmId } from '../../../../../protocols/ids.ts'
import { DISKS_MAX } from '../../../../../protocols/limits.ts'
import { jsonWithSum, readJsonWithSum } from '../../../../../storage/checksums.ts'
import { writeWhole } from '../../../../../storage/files/system/durable.ts'
import { wrongState } from '../../../common/failures.ts'
import { readJson } from '../../../common/host-files.ts'
import { qemuImg } from '../../../common/tools.ts'
import {
  baseOf,
  contentOf,
  isHalfFrozen,
  layerName,
  layersSchema,
  progressOf,
  raiseTop,
} from '../files/layers.ts'
import { checkBacking } from '../files/overlay-header.ts'
import { backingName, diskPath } from '../files/overlays.ts'
import type { Disk } from './staged-disks.ts'

const recordSchema = z.object({
  version: z.literal(1),
  disks: z
    .array(
      z.object({
        image: z.string(),
        bytes: z.int().min(1),
        madeFrom: z.string().optional(),
        later: z.enum(['added', 'replaced']).optional(),
        renewal: z.string().optional(),
        label: z
          .union([
            z.object({ volume: z.string() }),
            z.object({ fleet: z.string(), revision: z.int(), renewal: z.string() }),
          ])
          .optional(),
        layers: layersSchema.optional(),
      }),
    )
    .max(DISKS_MAX),
  /**
   * The details of a kept copy (the disks that stay on a host after their VM has left), written just before the folder
   * moves to `kept/`. Records of older releases lack them.
   */
  kept: z
    .object({
      atMs: z.number().min(0),
      content: z.array(z.string()).max(DISKS_MAX),
      point: z
        .object({
          cause: z.string(),
          guest: z.literal('off').exactOptional(),
          atMs: z.number().min(0).optional(),
          name: z.string(),
          spec: z.string(),
          epoch: z.tuple([z.int(), z.int(), z.int(), z.int()]).readonly(),
        })
        .optional(),
    })
    .optional(),
  origin: z.string().optional(),
  /** The token of new overlays that may still have to be renamed into place (../files/changed-overlays.ts). */
  swap: z.string().optional(),
})

/** The keys that are accepted in a disks.json without a checksum, as older releases wrote it. */
const KEYS_WITHOUT_SUM = Object.keys(recordSchema.shape)

export type DiskRecord = z.infer<typeof recordSchema>
export type Kept = NonNullable<DiskRecord['kept']>

/** Returns the image of a disk's base file in `bases/`, or undefined if the disk has a base of its own. */
export const sharedBaseOf = (disk: Disk): ImageId | undefined =>
  disk.layers?.own === undefined ? baseOf(disk) : undefined

export const neededBy = (disks: readonly Disk[]): ImageId[] => [
  ...new Set(disks.flatMap((disk) => [contentOf(disk), baseOf(disk) ?? []].flat())),
]

export const madeFrom = (disk: Disk): ImageId => disk.madeFrom ?? disk.image

export const readRecord = (folder: string): Promise<DiskRecord | undefined> =>
  readJson(join(folder, 'disks.json'), recordSchema, (text) => readJsonWithSum(text, KEYS_WITHOUT_SUM))

export const writeRecord = (folder: string, record: DiskRecord): Promise<void> =>
  writeWhole(join(folder, 'disks.json'), (file) => file.writeFile(jsonWithSum(record)))

/** Throws ILLEGAL_STATE if a guest runs on the disks. QEMU's file locks show whether it does. */
export async function refuseInUse(
  vm: VmId,
  folder: string,
  disks: readonly Disk[],
  wanted = 'set aside or deleted',
): Promise<void> {
  const frozen = disks.flatMap(({ layers }, slot) =>
    layers?.state === 'frozen' ? join(folder, layerName(slot, layers.number + 1)) : [],
  )
  for (const path of [...disks.map((_, slot) => diskPath(folder, slot)), ...frozen]) {
    const { stderr } = await qemuImg('info', '-f', 'qcow2', path)
    if (/Failed to get .* lock/.test(stderr)) throw wrongState(vm, 'running', wanted)
  }
}

export async function readyToOpen(name: string, folder: string, disks: readonly Disk[]): Promise<void> {
  await finishFreezes(name, folder, disks)
  await checkHeaders(folder, disks)
}

/**
 * Completes each switch to a new top overlay (a freeze) that a crash has interrupted. The guest's last writes may be in
 * an overlay that does not have its final name yet (../files/layers.ts).
 */
export async function finishFreezes(name: string, folder: string, disks: readonly Disk[]): Promise<void> {
  for (const [slot, { layers }] of disks.entries()) {
    if (layers === undefined || !(await isHalfFrozen(folder, slot, layers))) continue
    await refuseInUse(name, folder, disks, 'changed during a merge')
    await raiseTop(folder, slot, layers)
  }
}

/**
 * Checks that disks.json is as recent as the peer's state in memory. A pool may have been replaced by a copy from
 * before the last merge, which has other files than the peer expects.
 *
 * @throws GodwitError DATA_CORRUPT when disks.json is behind `disks`.
 */
export async function checkRecord(folder: string, disks: readonly Disk[]): Promise<void> {
  const stored = (await readRecord(folder))?.disks ?? []
  // A disks.json that is ahead of the merge state in memory is accepted. Its merge failed while saving the record, and
  // will repeat that step.
  const isBehind = disks.some(({ layers }, slot) => progressOf(stored[slot]?.layers) < progressOf(layers))
  if (isBehind)
    throw new GodwitError({
      code: 'DATA_CORRUPT',
      what: folder,
      why: 'its files are older than the last merge; restart the peer',
    })
}

export async function checkHeaders(folder: string, disks: readonly Disk[]): Promise<void> {
  for (const [slot, disk] of disks.entries()) {
    const layers = disk.layers && new RegExp(`^disk${slot}\\.\\d+\\.(qcow2|raw)$`)
    await checkBacking(diskPath(folder, slot), backingName(baseOf(disk) ?? contentOf(disk)), layers)
  }
}
