/**
 * Stores the content of a VM's disks as images. Only what has changed since an earlier image is read: since the last
 * capture, if QEMU has noted that (frozen-disks.ts), else since the disk was made from its base.
 */
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { GodwitError } from '../../protocols/errors.ts'
import type { ImageId, VmId } from '../../protocols/ids.ts'
import { PARTIAL } from '../../storage/files/durable.ts'
import { ingestRanges, type Stores } from '../../storage/files/ingest.ts'
import { toPromise } from '../../storage/images/answer-promise.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import { ALLOCATION, markZeros } from './zeros.ts'
import type { CapturedDisk } from '../vm/disks.ts'
import { contextOf } from './dirty-bitmaps.ts'
import {
  DEPTH,
  freezeDisks,
  type FrozenDisk,
  type RunningGuest,
  storedBitmap,
  storedDisk,
} from './frozen-disks.ts'
import { openOverlay } from './overlays.ts'
import { runTool } from './tools.ts'

/** `qemu-img info` reads some KiB. */
const QEMU_IMG_MS = 30_000

export type DiskToCapture = {
  readonly path: string
  /** The image under the overlay. */
  readonly image: ImageId
  readonly bytes: number
  /** What serves the base while its file is being written. */
  readonly socket: string | undefined
}

type Place = {
  readonly vm: VmId
  /** For temporary files. After a crash they are found by PARTIAL in their name. */
  readonly folder: string
  readonly stores: Stores
}

/** All disks as they were at one moment, while the guest goes on. */
export async function captureRunning(
  guest: RunningGuest,
  disks: readonly DiskToCapture[],
  { vm, folder, stores }: Place,
): Promise<CapturedDisk[]> {
  const copies = join(folder, `${vm}.frozen${PARTIAL}`)
  const frozen = await freezeDisks(guest, { count: disks.length, folder: copies })
  try {
    const captured: CapturedDisk[] = []
    for (const [index, disk] of disks.entries())
      captured.push(await ingestDisk(disk, frozen.disks[index] as FrozenDisk, stores))
    await frozen.keep(captured.map(({ image }) => image))
    return captured
  } finally {
    await frozen.close()
  }
}

export async function captureStopped(
  disks: readonly DiskToCapture[],
  { vm, folder, stores }: Place,
): Promise<CapturedDisk[]> {
  const captured: CapturedDisk[] = []
  for (const disk of disks) {
    const { path, bytes, socket } = disk
    // A disk that is in use is refused below.
    const info = await runTool('qemu-img', ['info', '-f', 'qcow2', '--output=json', path], QEMU_IMG_MS)
    const bitmap = info.code === 0 ? storedBitmap(info.stdout) : undefined
    const noted = bitmap === undefined ? [] : [`--bitmap=${bitmap}`]
    const content = await openOverlay({
      path,
      bytes,
      socket,
      args: ['--allocation-depth', ...noted],
      contexts: [ALLOCATION, DEPTH, ...(bitmap === undefined ? [] : [contextOf(bitmap)])],
      place: folder,
      inUse: () => new GodwitError({ code: 'ILLEGAL_STATE', vm, state: 'running', wanted: 'read' }),
      refused: (why) => new GodwitError({ code: 'IO', path, why }),
    })
    try {
      captured.push(await ingestDisk(disk, storedDisk(content, bitmap), stores))
    } finally {
      await content.close()
    }
  }
  return captured
}

/** Without the image of the last capture, which may have been deleted since, all that is in the overlay is read. */
async function ingestDisk(
  { image, bytes, path }: DiskToCapture,
  { content, changes, written }: FrozenDisk,
  stores: Stores,
): Promise<CapturedDisk> {
  const last = changes && (await manifestOf(changes.since, stores).catch(() => undefined))
  const isKnown = changes !== undefined && last !== undefined
  const part = isKnown
    ? { base: last, changed: markZeros(content, changes.extents) }
    : { base: await manifestOf(image, stores), changed: markZeros(content, written) }
  const ingested = await ingestRanges({ bytes, ...part }, (at, into) => content.read(at, into), stores)
  if (!ingested.ok) throw new GodwitError(ingested.failure)
  const { manifest, newBytes } = ingested.value
  return { image: manifest.image, bytes, newBytes, overlayBytes: (await stat(path)).size }
}

const manifestOf = (image: ImageId, { manifests }: Stores): Promise<Manifest> =>
  toPromise((done) => manifests.get(image, done))
