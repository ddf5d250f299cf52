/**
 * Manages the backing chain of one disk while and after its overlay is merged. The guest always writes to
 * `disk0.qcow2`:
 *
 *   disk0.qcow2 ─▶ ../../bases/<image>.raw                          before the first merge
 *   disk0.qcow2 ─▶ disk0.<n>.qcow2 ─▶ ../../bases/<image>.raw       frozen, hashed: the earlier overlay, which no longer changes
 *   disk0.qcow2 ─▶ disk0.<n>.qcow2 ─▶ disk0.<n>.raw                 taken: the base is the disk's own, and is being written
 *   disk0.qcow2 ─▶ disk0.<n>.qcow2 ─▶ disk0.<n>.raw                 merged: the frozen overlay is empty
 *
 * The empty overlay stays because a running QEMU rewrites the header of the top file from its memory. The top overlay
 * is also named `disk0.<n + 1>.qcow2`: QEMU opens a file again by its name when it stops writing it, so that name must
 * not pass to another file until then.
 *
 * Invariant: the headers lead from `disk0.qcow2` through the disk's whole content, so QEMU's tools can read it. The one
 * exception is a crash between the record of a freeze and `raiseTop`, which is then called before anything opens the
 * disk.
 */
import { glob, link, readdir, rename, rm, stat, utimes } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { z } from 'zod'
import type { ImageId } from '../../../../../protocols/ids.ts'
import { syncFolder } from '../../../../../storage/files/system/durable.ts'
import { OverlayFile } from '../../../../../storage/files/in-place/overlay-file.ts'
import type { Manifest } from '../../../../../storage/images/manifest.ts'
import { backingOf, setRawBacking } from './overlay-header.ts'
import { backingName, createLayer, diskPath } from './overlays.ts'

const STATES = ['frozen', 'hashed', 'taken', 'merged'] as const

export const layersSchema = z.object({
  /** The number in the file name of the newest frozen overlay. */
  number: z.int().min(1),
  state: z.enum(STATES),
  /** The image of the data under the top overlay. In the state `frozen`, it is the image under the frozen overlay. */
  content: z.string(),
  /** The image in the base file. It is absent while a merge writes that file. */
  base: z.string().optional(),
  /** The image that the base file held before the merge. It is present while the merge writes that file. */
  before: z.string().optional(),
  /** The number in the name of the disk's own base file, once it has one. */
  own: z.int().min(1).optional(),
})

export type Layers = z.infer<typeof layersSchema>
type Layered = { readonly image: ImageId; readonly layers?: Layers | undefined }

/** A number that grows with each state that the merges of a disk reach. */
export const progressOf = (layers: Layers | undefined): number =>
  layers === undefined ? 0 : layers.number * STATES.length + STATES.indexOf(layers.state)

/** Returns the image from which a capture of the disk is derived. */
export const contentOf = ({ image, layers }: Layered): ImageId => layers?.content ?? image

/**
 * Returns the image in the disk's base file, or undefined while an overlay is being merged into that file. As long as
 * the file holds an image, other disks may be based on it.
 */
export const baseOf = ({ image, layers }: Layered): ImageId | undefined =>
  layers === undefined ? image : layers.base

/** Returns the images that a disk was made from, if the disk has outgrown them by getting a backing file of its own. */
export const outgrownBy = ({
  image,
  layers,
  madeFrom = image,
}: Layered & { madeFrom?: ImageId | undefined }): ImageId[] =>
  layers?.own === undefined ? [] : [image, madeFrom]

export const layerName = (slot: number, number: number): string => `disk${slot}.${number}.qcow2`
export const ownName = (slot: number, number: number): string => `disk${slot}.${number}.raw`

/** Returns the path of a disk's base file as a qcow2 header in the disk's folder names it. */
export const baseName = (slot: number, disk: Layered): string =>
  disk.layers?.own === undefined ? backingName(baseOf(disk) ?? disk.image) : ownName(slot, disk.layers.own)

/**
 * Prepares a freeze, which turns the top overlay into a read-only layer, before disks.json records it. Links the top
 * overlay under its frozen name, and creates the next top overlay. Fails on a file system without hard links.
 */
export async function addTop(folder: string, slot: number, number: number, base: Manifest): Promise<void> {
  const top = diskPath(folder, slot)
  const frozen = layerName(slot, number)
  await using overlay = await OverlayFile.open(top)
  await linkAs(top, join(folder, frozen))
  await createLayer(join(folder, layerName(slot, number + 1)), frozen, overlay.bytes, base)
  await keepTime(top, join(folder, layerName(slot, number + 1)))
  await syncFolder(folder)
}

/**
 * Returns whether the switch to a new top overlay is recorded in disks.json but unfinished, so that `disk0.qcow2` is
 * still the frozen overlay.
 */
export const isHalfFrozen = async (
  folder: string,
  slot: number,
  layers: Layers | undefined,
): Promise<boolean> =>
  layers?.state === 'frozen' && (await backingOf(diskPath(folder, slot))) !== layerName(slot, layers.number)

/** Gives the new top overlay its usual name. No QEMU may have the frozen overlay open under that name. */
export async function raiseTop(folder: string, slot: number, layers: Layers): Promise<void> {
  if (await isHalfFrozen(folder, slot, layers))
    await linkAs(join(folder, layerName(slot, layers.number + 1)), diskPath(folder, slot))
}

/** Makes `name` a hard link to `path` atomically, and syncs the folder. */
export async function linkAs(path: string, name: string): Promise<void> {
  await rm(`${name}.new`, { force: true })
  await link(path, `${name}.new`)
  await rename(`${name}.new`, name)
  // The temporary link remains if `name` was already the same file, because such a rename does nothing.
  await rm(`${name}.new`, { force: true })
  await syncFolder(dirname(name))
}

/**
 * Copies a file's modification time. The time of the top overlay serves as the time at which a copy of the disks was
 * last written.
 */
const keepTime = async (from: string, to: string): Promise<void> =>
  utimes(to, new Date(), (await stat(from)).mtime)

/** Makes the frozen overlay's header name the base as its backing file. No program may still be writing that overlay. */
export async function pointAtBase(
  folder: string,
  slot: number,
  disk: Layered & { layers: Layers },
): Promise<void> {
  const path = join(folder, layerName(slot, disk.layers.number))
  const base = baseName(slot, disk)
  if ((await backingOf(path)) !== base) await setRawBacking(path, base)
}

/**
 * Replaces an overlay with an empty overlay atomically, and syncs the folder.
 * @param backing The backing file, which is a base or a file in the same folder.
 */
export async function replaceByEmpty(path: string, backing: string): Promise<void> {
  await using overlay = await OverlayFile.open(path)
  const next = `${path}.new`
  await createLayer(next, backing, overlay.bytes)
  await rename(next, path)
  await syncFolder(dirname(path))
}

/** Deletes the files that earlier merges of a disk have left. No qcow2 header and no QEMU may still refer to them. */
export async function deleteOthers(folder: string, slot: number, layers: Layers | undefined): Promise<void> {
  const kept = layers && [
    layerName(slot, layers.number),
    layerName(slot, layers.number + 1),
    ownName(slot, layers.own ?? 0),
  ]
  const isOfDisk = new RegExp(`^disk${slot}\\.(\\d+\\.(qcow2|raw)|.*\\.new$)`)
  for (const name of await readdir(folder))
    if (isOfDisk.test(name) && kept?.includes(name) !== true) await rm(join(folder, name), { force: true })
}

/**
 * Deletes the links to overlays of earlier merges from the folders through which QEMU is given files. A process that has ended leaves
 * such a link behind, as the daemon of a standby does at a takeover, and the store gives an overlay up only when it has no other name.
 */
export async function deleteLentOverlays(folder: string, slot: number, { number }: Layers): Promise<void> {
  const current = [layerName(slot, number), layerName(slot, number + 1)]
  for (const path of await Array.fromAsync(glob(`*.lent/disk${slot}.*.qcow2`, { cwd: folder })))
    if (!current.includes(basename(path))) await rm(join(folder, path), { force: true })
}

/**
 * Deletes the folders of hard links that were lent to QEMU, which would keep a merged overlay's space allocated. Call
 * it only while no QEMU has the disks open.
 */
export async function deleteLent(folder: string): Promise<void> {
  for (const name of await readdir(folder))
    if (name.endsWith('.lent')) await rm(join(folder, name), { recursive: true, force: true })
}
