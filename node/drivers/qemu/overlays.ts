/** The qcow2 files of disks: each has what differs from the raw base file under it. */
import { randomUUID } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { join, resolve as absolute } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { PARTIAL, syncFolder as syncFile } from '../../../storage/files/durable.ts'
import type { NbdExport } from '../../../storage/nbd/client.ts'
import { openExport } from './nbd-export.ts'
import { lastErrorLine, runTool, type ToolResult } from './tools.ts'

const SECTOR_BYTES = 512
/** `qemu-img create` writes some KiB. */
const CREATE_MS = 30_000

/** Of a disk that has at least the size of its image. */
export const overlayBytes = (wanted: number, imageBytes: number): number =>
  Math.ceil(Math.max(wanted, imageBytes) / SECTOR_BYTES) * SECTOR_BYTES

/** How an overlay names its base: by a relative path, so that the data folder can be moved. */
export const backingName = (base: ImageId): string => `../../bases/${base}.raw`

/** An empty overlay, two folders below that of the bases. The base file may not exist yet. */
export async function createOverlay(path: string, base: ImageId, bytes: number): Promise<void> {
  await createQcow2(path, backingName(base), bytes)
  await syncFile(path)
}

async function createQcow2(path: string, backing: string, bytes: number): Promise<void> {
  // The base may not exist yet (-u).
  const args = ['create', '-q', '-f', 'qcow2', '-u', '-b', backing, '-F', 'raw', path, String(bytes)]
  const result = await runTool('qemu-img', args, CREATE_MS)
  if (result.code !== 0) throw createFailure(result, path)
}

const createFailure = (result: ToolResult, path: string): GodwitError =>
  /No space left/.test(result.stderr)
    ? new GodwitError({ code: 'DISK_FULL', path })
    : new GodwitError({ code: 'IO', path, why: lastErrorLine('qemu-img', result) })

type OverlayTerms = Omit<Parameters<typeof openExport>[0], 'at'> & {
  readonly path: string
  /** What serves its base until the file is complete. */
  readonly socket: string | undefined
  readonly bytes: number
}

/** Opens the disk of a guest that is off. */
export async function openOverlay({ path, bytes, socket, args, ...terms }: OverlayTerms): Promise<NbdExport> {
  const file = { driver: 'file', filename: absolute(path) }
  const open = (backing: object): Promise<NbdExport> =>
    // In JSON, so that QEMU guesses no format.
    openExport({
      ...terms,
      at: path,
      args: [...args, `json:${JSON.stringify({ driver: 'qcow2', file, ...backing })}`],
    })
  if (socket === undefined) return open({})
  // QEMU takes no socket in place of the file that the overlay names, but another file, which may name a socket.
  const link = join(terms.place, `served${PARTIAL}-${randomUUID()}`)
  try {
    const served = `nbd+unix:///?socket=${encodeURIComponent(socket)}`
    await createQcow2(link, served, bytes)
    return await open({ backing: { driver: 'qcow2', file: { driver: 'file', filename: absolute(link) } } })
  } finally {
    await rm(link, { force: true })
  }
}
