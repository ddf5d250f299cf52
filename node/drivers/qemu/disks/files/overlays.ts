/**
 * Creates, measures and opens the qcow2 overlays of disks. An overlay holds the blocks that differ from the raw base
 * file under it.
 */
import { randomUUID } from 'node:crypto'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join, resolve as absolute } from 'node:path'
import { zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { ImageId } from '../../../../../protocols/ids.ts'
import { PARTIAL, syncFolder as syncFile } from '../../../../../storage/files/system/durable.ts'
import type { Manifest } from '../../../../../storage/images/manifest.ts'
import type { NbdExport } from '../../../../../storage/nbd/client.ts'
import { type ExportOptions, openExport } from '../../nbd-export.ts'
import { lastErrorLine, qemuImg } from '../../../common/tools.ts'
import { addTables, CLUSTER_BYTES } from './overlay-tables.ts'

const SECTOR_BYTES = 512

/** Returns the size of a disk: the wanted size, but at least the size of its image, rounded up to whole sectors. */
export const overlayBytes = (wanted: number, imageBytes: number): number =>
  Math.ceil(Math.max(wanted, imageBytes) / SECTOR_BYTES) * SECTOR_BYTES

/** Returns the path by which an overlay names its base. The path is relative, so that the data folder can be moved. */
export const backingName = (base: ImageId): string => `../../bases/${base}.raw`

export const diskPath = (folder: string, index: number): string => join(folder, `disk${index}.qcow2`)

/**
 * The qemu-img options for overlays. With subclusters a first write of 4 KiB takes 4 KiB, and reads nothing from the
 * base. The extent size hint is off, because it makes XFS allocate a whole MiB for each write into a hole.
 */
const SUBCLUSTERS = ['-o', `extended_l2=on,cluster_size=${CLUSTER_BYTES},extent_size_hint=0`]

/**
 * Creates an empty overlay on a base file, which need not exist yet. The folder of the bases must be at `../../bases`
 * from the overlay.
 */
export const createOverlay = (path: string, base: ImageId, bytes: number, content: Manifest): Promise<void> =>
  createLayer(path, backingName(base), bytes, content)

/**
 * Creates an empty overlay on any file of a disk (layers.ts), and syncs it.
 *
 * @param content An image that has data roughly where the disk does. Pass it for an overlay that a guest will write, to
 * preallocate the tables (overlay-tables.ts).
 */
export async function createLayer(
  path: string,
  backing: string,
  bytes: number,
  content?: Manifest,
): Promise<void> {
  await createQcow2(path, bytes, backing, SUBCLUSTERS)
  if (content !== undefined) await addTables(path, bytes, content)
  await syncFile(path)
}

async function createQcow2(
  path: string,
  bytes: number,
  base?: string,
  options: readonly string[] = [],
): Promise<void> {
  // With -u qemu-img does not open the base, which may not exist yet.
  const backing =
    base === undefined ? [] : ['-u', '-b', base, '-F', base.endsWith('.qcow2') ? 'qcow2' : 'raw']
  const result = await qemuImg('create', '-q', '-f', 'qcow2', ...options, ...backing, path, String(bytes))
  if (/No space left/.test(result.stderr)) throw new GodwitError({ code: 'DISK_FULL', path })
  if (result.code !== 0) throw new GodwitError({ code: 'IO', path, why: lastErrorLine('qemu-img', result) })
}

/** A cache of the compressed content of empty qcow2 files, by virtual size. */
const empty = new Map<number, Buffer>()
const EMPTY_FILES_MAX = 256

/**
 * Creates an empty qcow2 file without syncing it. A VM may need such a file every few seconds, so qemu-img runs only
 * once for each size.
 */
export async function createScratch(path: string, bytes: number): Promise<void> {
  const known = empty.get(bytes)
  if (known !== undefined) return writeFile(path, zstdDecompressSync(known), { mode: 0o600 })
  await createQcow2(path, bytes)
  if (empty.size >= EMPTY_FILES_MAX) empty.clear()
  empty.set(bytes, zstdCompressSync(await readFile(path)))
}

/**
 * Returns the bytes of data in an overlay and its base together. The measurement takes no lock, and misses writes that
 * a guest has not flushed.
 */
export async function usedBytes(path: string, bytes: number): Promise<number> {
  const result = await qemuImg('measure', '-U', '-f', 'qcow2', '-O', 'qcow2', '--output=json', path)
  if (result.code !== 0) throw new GodwitError({ code: 'IO', path, why: lastErrorLine('qemu-img', result) })
  const sizes = JSON.parse(result.stdout) as Record<'fully-allocated' | 'required', number>
  // Both measured sizes include the tables of a full disk, so their difference is the unused part of the disk.
  return Math.max(0, bytes - (sizes['fully-allocated'] - sizes.required))
}

export type Overlay = {
  readonly path: string
  readonly bytes: number
  /** The NBD socket that serves the overlay's base until the base file is complete. */
  readonly socket: string | undefined
  /** Whether another process may write the overlay while it is read. The data that is read may then be inconsistent. */
  readonly isShared?: boolean
}

/** Opens the disk of a guest that is off. */
export async function openOverlay(
  { path, bytes, socket, isShared }: Overlay,
  { args, ...terms }: Omit<ExportOptions, 'at' | 'refused'>,
): Promise<NbdExport> {
  const file = { driver: 'file', filename: absolute(path), ...(isShared === true && { locking: 'off' }) }
  const open = (backing: object): Promise<NbdExport> =>
    // The disk is described in JSON, so that QEMU does not guess any format.
    openExport({
      ...terms,
      at: path,
      refused: (why) => new GodwitError({ code: 'IO', path, why }),
      args: [...args, `json:${JSON.stringify({ driver: 'qcow2', file, ...backing })}`],
    })
  if (socket === undefined) return open({})
  // QEMU accepts only another file, not a socket, in place of an overlay's backing file. So a temporary qcow2 file that
  // names the socket is put in between.
  const link = join(terms.place, `served${PARTIAL}-${randomUUID()}`)
  try {
    const served = `nbd+unix:///?socket=${encodeURIComponent(socket)}`
    await createQcow2(link, bytes, served)
    return await open({ backing: { driver: 'qcow2', file: { driver: 'file', filename: absolute(link) } } })
  } finally {
    await rm(link, { force: true })
  }
}
