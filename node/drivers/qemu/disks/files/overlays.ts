/** The qcow2 files of disks: each has what differs from the raw base file under it. */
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

/** Of a disk that has at least the size of its image. */
export const overlayBytes = (wanted: number, imageBytes: number): number =>
  Math.ceil(Math.max(wanted, imageBytes) / SECTOR_BYTES) * SECTOR_BYTES

/** How an overlay names its base: by a relative path, so that the data folder can be moved. */
export const backingName = (base: ImageId): string => `../../bases/${base}.raw`

export const diskPath = (folder: string, index: number): string => join(folder, `disk${index}.qcow2`)

/**
 * With subclusters a first write of 4 KiB takes 4 KiB, and reads nothing from the base. By default qemu-img also asks XFS to allocate a
 * whole MiB for each write into a hole.
 */
const SUBCLUSTERS = ['-o', `extended_l2=on,cluster_size=${CLUSTER_BYTES},extent_size_hint=0`]

/** An empty overlay, two folders below that of the bases. The base file may not exist yet. */
export const createOverlay = (path: string, base: ImageId, bytes: number, content: Manifest): Promise<void> =>
  createLayer(path, backingName(base), bytes, content)

/**
 * The same on any file of a disk (layers.ts).
 *
 * @param content For an overlay that a guest will write: an image that has data about where the disk has it (overlay-tables.ts).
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
  // The base may not exist yet (-u).
  const backing =
    base === undefined ? [] : ['-u', '-b', base, '-F', base.endsWith('.qcow2') ? 'qcow2' : 'raw']
  const result = await qemuImg('create', '-q', '-f', 'qcow2', ...options, ...backing, path, String(bytes))
  if (/No space left/.test(result.stderr)) throw new GodwitError({ code: 'DISK_FULL', path })
  if (result.code !== 0) throw new GodwitError({ code: 'IO', path, why: lastErrorLine('qemu-img', result) })
}

/** Empty qcow2 files by the size of their disk, compressed. */
const empty = new Map<number, Buffer>()
const EMPTY_FILES_MAX = 256

/** As `createQcow2`, and not synced. A VM may need one every few seconds, so qemu-img runs once for each size. */
export async function createScratch(path: string, bytes: number): Promise<void> {
  const known = empty.get(bytes)
  if (known !== undefined) return writeFile(path, zstdDecompressSync(known), { mode: 0o600 })
  await createQcow2(path, bytes)
  if (empty.size >= EMPTY_FILES_MAX) empty.clear()
  empty.set(bytes, zstdCompressSync(await readFile(path)))
}

/** Of an overlay and its base together. It takes no lock, and misses what a guest has not flushed. */
export async function usedBytes(path: string, bytes: number): Promise<number> {
  const result = await qemuImg('measure', '-U', '-f', 'qcow2', '-O', 'qcow2', '--output=json', path)
  if (result.code !== 0) throw new GodwitError({ code: 'IO', path, why: lastErrorLine('qemu-img', result) })
  const sizes = JSON.parse(result.stdout) as Record<'fully-allocated' | 'required', number>
  // Both include the tables of a full disk.
  return Math.max(0, bytes - (sizes['fully-allocated'] - sizes.required))
}

export type Overlay = {
  readonly path: string
  readonly bytes: number
  /** What serves its base until the file is complete. */
  readonly socket: string | undefined
  /** Another process may write it meanwhile, so what is read may be of no single moment. */
  readonly isShared?: boolean
}

/** Opens the disk of a guest that is off. */
export async function openOverlay(
  { path, bytes, socket, isShared }: Overlay,
  { args, ...terms }: Omit<ExportOptions, 'at' | 'refused'>,
): Promise<NbdExport> {
  const file = { driver: 'file', filename: absolute(path), ...(isShared === true && { locking: 'off' }) }
  const open = (backing: object): Promise<NbdExport> =>
    // In JSON, so that QEMU guesses no format.
    openExport({
      ...terms,
      at: path,
      refused: (why) => new GodwitError({ code: 'IO', path, why }),
      args: [...args, `json:${JSON.stringify({ driver: 'qcow2', file, ...backing })}`],
    })
  if (socket === undefined) return open({})
  // QEMU takes no socket in place of the file that the overlay names, but another file, which may name a socket.
  const link = join(terms.place, `served${PARTIAL}-${randomUUID()}`)
  try {
    const served = `nbd+unix:///?socket=${encodeURIComponent(socket)}`
    await createQcow2(link, bytes, served)
    return await open({ backing: { driver: 'qcow2', file: { driver: 'file', filename: absolute(link) } } })
  } finally {
    await rm(link, { force: true })
  }
}
