/**
 * Stores the content of a VM's disks as images. A capture reads only the blocks that have changed since the last
 * capture, if QEMU has tracked them (frozen-disks.ts). Otherwise it reads all changes since the disk was made from its
 * base. A scheduled recovery point may store a delta instead of an image (delta-choice.ts).
 *
 * A large disk takes hours, so a capture's timeout counts from its last read. QMP, NBD and qemu-img have shorter
 * timeouts of their own.
 */
import { open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { describeFailure, failureOf, GodwitError } from '../../../../../protocols/errors.ts'
import type { ImageId, VmId } from '../../../../../protocols/ids.ts'
import { must } from '../../../../../protocols/outcome.ts'
import { PARTIAL } from '../../../../../storage/files/system/durable.ts'
import { type ImportOptions, ingestRanges } from '../../../../../storage/files/import/ingest.ts'
import { ingestListedRanges } from '../../../../../storage/files/import/listed-ingest.ts'
import type { DeltaStores } from '../../../../../storage/files/deltas/delta-reader.ts'
import { storeDelta } from '../../../../../storage/files/deltas/deltas.ts'
import type { ChangedExtents, Read } from '../../../../../storage/images/image-reader.ts'
import type { Manifest } from '../../../../../storage/images/manifest.ts'
import { chooseDelta, type DeltaTerms } from './delta-choice.ts'
import { wrongState } from '../../../common/failures.ts'
import { keepReserve, manifestOf, spareBytes } from '../../../common/host-files.ts'
import { within } from '../../../common/waits.ts'
import type { OnProgress } from '../../../common/work.ts'
import { ALLOCATION, markZeros } from './zeros.ts'
import { STAGES } from '../../../moment.ts'
import type { Turn } from './capture-turns.ts'
import { meet } from '../../hold.ts'
import { checkRoom as checkRoomForMemory, saveMemory, storeMemory } from '../../saved-memory.ts'
import type { CapturedDisk } from '../../../disks.ts'
import { contextOf } from './dirty-bitmaps.ts'
import {
  DEPTH,
  freezeDisks,
  type FrozenDisk,
  type RunningGuest,
  storedBitmap,
  storedDisk,
} from './frozen-disks.ts'
import { openOverlay, type Overlay } from '../files/overlays.ts'
import { writtenBytes } from '../files/overlay-tables.ts'
import { qemuImg } from '../../../common/tools.ts'
import type { ReadAround } from '../../../../../storage/files/import/damaged-chunks.ts'
import { readByBlocks } from '../../../../../storage/files/system/bad-sectors.ts'
import { isReadError } from '../../../../../storage/nbd/wire.ts'

/**
 * The time without progress after which a capture fails. Between two reads the store writes some MiB, or the image's
 * manifest, to a disk that guests may keep busy.
 */
const STALL_MS = 300_000

/** A disk to capture. `image` is the image under its overlays, and `overlays` is their number, 1 by default. */
type DiskToCapture = Overlay & { readonly image: ImageId; readonly overlays?: number }

type CaptureWorkspace = {
  readonly vm: VmId
  /** The folder for temporary files. After a crash they are recognised by PARTIAL in their names. */
  readonly folder: string
  readonly stores: DeltaStores
  /** The limits for storing a disk as a delta. If they are absent, no delta is made. */
  readonly deltas?: DeltaTerms | undefined
  /** The options and abort signal of the recovery point, if the capture is for a recovery point. */
  readonly turn?: Turn | undefined
  /** The capture ends with DISK_FULL when no more than this share of the file system at `path` is free: guests may write there too. */
  readonly reserve?: { readonly path: string; readonly share: number }
  readonly onProgress?: OnProgress
  /** The time without progress after which the capture fails, STALL_MS by default. */
  readonly stallMs?: number
}

/**
 * Stores the current content of all disks of a VM. A running guest keeps running.
 * @throws GodwitError DISK_FULL; TIMEOUT if the store hangs.
 */
export async function captureDisks(
  guest: RunningGuest | undefined,
  disks: readonly DiskToCapture[],
  place: CaptureWorkspace,
): Promise<CapturedDisk[]> {
  const { turn } = place
  try {
    if (guest === undefined) return await captureStopped(disks, place)
    if (turn === undefined) return await captureRunning(guest, disks, place)
    const end = guest.yields(turn.preempt)
    return await (turn.moment.memory ? captureWithMemory : capturePoint)(guest, disks, {
      ...place,
      turn,
    }).finally(end)
  } catch (error) {
    // QEMU and its tools report a full disk as text.
    const isFull = /No space left|Disk quota exceeded/.test(describeFailure(failureOf(error)))
    throw isFull ? new GodwitError({ code: 'DISK_FULL', path: place.folder }) : error
  }
}

type PointPlace = CaptureWorkspace & { readonly turn: Turn }

/**
 * Captures a running guest's disks for a recovery point. The guest is frozen or paused only while the point in time is
 * fixed, not while the disks are stored.
 */
function capturePoint(
  guest: RunningGuest,
  disks: readonly DiskToCapture[],
  place: PointPlace,
): Promise<CapturedDisk[]> {
  const { turn } = place
  if (!turn.moment.freeze && !turn.moment.meet) return captureRunning(guest, disks, place)
  return captureRunning(guest, disks, place, async (fix) => {
    await meet(turn, 'ready')
    const taken = await guest.hold(turn, fix)
    turn.moment.taken?.(taken)
  })
}

/**
 * Captures a guest's disks and memory. QEMU releases the disks once it has saved the memory, so the disks are stored
 * first, while the guest is paused. An earlier capture of the running guest leaves little to store during that pause.
 */
async function captureWithMemory(
  guest: RunningGuest,
  disks: readonly DiskToCapture[],
  place: PointPlace,
): Promise<CapturedDisk[]> {
  const { folder, turn, vm } = place
  await checkRoomForMemory(guest.qmp, folder)
  const unused = await captureRunning(guest, disks, place)
  const path = join(folder, `${vm}.memory${PARTIAL}`)
  await using file = await open(path, 'w+', 0o600)
  await rm(path)
  let captured: CapturedDisk[] = []
  await meet(turn, 'ready')
  await guest.hold(turn, async () => {
    captured = await captureRunning(guest, disks, place)
    await saveMemory(guest, file, turn.signal, place.onProgress)
  })
  const memory = await storeMemory(file, place, turn.signal)
  turn.moment.taken?.({ memory, unused, ...(guest.engine && { engine: guest.engine }) })
  return captured
}

/** Stores the disks of a running guest as they were at a single moment. */
async function captureRunning(
  guest: RunningGuest,
  disks: readonly DiskToCapture[],
  place: CaptureWorkspace,
  around?: (fix: () => Promise<void>) => Promise<void>,
): Promise<CapturedDisk[]> {
  const { vm, folder } = place
  const copies = join(folder, `${vm}.frozen${PARTIAL}`)
  const isBesideMove = place.turn?.moment.isBesideMove === true
  const series = place.turn?.moment.series
  const areSealing = disks.map(({ overlays = 1 }) => overlays > 1)
  const terms = {
    count: disks.length,
    folder: copies,
    isBesideMove,
    series,
    areSealing,
    ...(around && { around }),
  }
  const frozen = await freezeDisks(guest, terms)
  try {
    const captured: CapturedDisk[] = []
    for (const [index, disk] of disks.entries())
      captured.push(await ingestDisk(disk, frozen.disks[index] as FrozenDisk, place))
    await frozen.keep(captured.map(({ delta, image }) => (delta === undefined ? image : undefined)))
    return captured
  } finally {
    await frozen.close()
  }
}

async function captureStopped(
  disks: readonly DiskToCapture[],
  place: CaptureWorkspace,
): Promise<CapturedDisk[]> {
  const { vm, folder, turn } = place
  if (turn?.moment.memory) throw wrongState(vm, 'stopped', 'saved with its memory')
  if (turn) for (const stage of STAGES) await meet(turn, stage)
  const captured: CapturedDisk[] = []
  for (const disk of disks) {
    // `qemu-img info` fails for a disk that is in use. That failure is ignored, because `openOverlay` refuses such a
    // disk below.
    const info = disk.isShared ? undefined : await qemuImg('info', '-f', 'qcow2', '--output=json', disk.path)
    const bitmap = info?.code === 0 ? storedBitmap(info.stdout) : undefined
    const noted = bitmap === undefined ? [] : [`--bitmap=${bitmap}`]
    const content = await openOverlay(disk, {
      args: ['--allocation-depth', ...noted],
      contexts: [ALLOCATION, DEPTH, ...(bitmap === undefined ? [] : [contextOf(bitmap)])],
      place: folder,
      inUse: () => wrongState(vm, 'running', 'read'),
    })
    try {
      captured.push(await ingestDisk(disk, storedDisk(content, bitmap), place))
    } finally {
      await content.close()
    }
  }
  return captured
}

/**
 * Stores one disk as a delta or an image. Work that has timed out cannot be cancelled, but does no harm: the caller
 * closes the disk, so the next read fails.
 */
function ingestDisk(disk: DiskToCapture, frozen: FrozenDisk, place: CaptureWorkspace): Promise<CapturedDisk> {
  const { onProgress: report, reserve, stallMs = STALL_MS, stores, turn } = place
  const checkRoom = async (): Promise<void> => reserve && keepReserve(reserve.path, reserve.share)
  return within(`storing the next part of ${disk.path}`, stallMs, async (progressed) => {
    const onProgress: OnProgress = (...bytes) => {
      progressed()
      report?.(...bytes)
    }
    const options = { checkRoom, onProgress, ...(turn && { signal: turn.signal }) }
    const changes = await changesSinceImage(disk, frozen, stores)
    const stored =
      (await storeAsDelta(disk, frozen, changes, place, options)) ??
      (await storeAsImage(frozen, changes, place, options))
    return { ...stored, overlayBytes: await writtenBytes(disk.path) }
  })
}

type Changes = { readonly base: Manifest; readonly changed: ChangedExtents }
type Stored = Omit<CapturedDisk, 'overlayBytes'>
type Options = Pick<ImportOptions, 'onProgress' | 'signal'> & { readonly checkRoom: () => Promise<void> }

/**
 * Returns an earlier image of a disk and the extents that have changed since. If the image of the last capture has been
 * deleted, everything in the overlay counts as changed.
 */
async function changesSinceImage(
  { image, overlays = 1 }: DiskToCapture,
  { changes, content, written }: FrozenDisk,
  stores: DeltaStores,
): Promise<Changes> {
  const last = changes && (await manifestOf(changes.since, stores).catch(() => undefined))
  if (changes !== undefined && last !== undefined)
    return { base: last, changed: markZeros(content, changes.extents) }
  return { base: await manifestOf(image, stores), changed: markZeros(content, written(overlays)) }
}

/**
 * Stores a disk as a delta, or returns undefined if it must be stored as an image. A bad sector also requires an image,
 * because a delta cannot record it.
 */
async function storeAsDelta(
  { image, overlays = 1 }: DiskToCapture,
  { content, sincePoint }: FrozenDisk,
  { base, changed }: Changes,
  { deltas, stores }: CaptureWorkspace,
  options: Options,
): Promise<Stored | undefined> {
  if (sincePoint === undefined || deltas === undefined) return undefined
  const { bytes } = content
  const changes = { sincePoint: markZeros(content, sincePoint.extents), sinceImage: changed }
  const layout = await chooseDelta({ bytes, chunkBytes: base.chunkBytes }, changes, deltas)
  if (layout === undefined) return undefined
  let hasBadSector = false
  const read: Read = (at, into) =>
    content.read(at, into, true).catch((error: unknown) => {
      hasBadSector ||= isReadError(error)
      throw error
    })
  const delta = await storeDelta(layout, read, stores, options).catch((error: unknown) => {
    if (!hasBadSector) throw error
  })
  if (delta === undefined) return undefined
  // While an overlay that was frozen for a merge into the base is not yet hashed into an image, `image` is still the
  // result of the previous merge.
  const earlierDeltas = overlays === 1 ? sincePoint.pointsSinceFreeze : undefined
  const merged = earlierDeltas === undefined ? undefined : { image, bytes, earlierDeltas }
  return { image: delta.image, bytes, newBytes: delta.bytes, delta: { bytes: delta.bytes, base: merged } }
}

async function storeAsImage(
  { content }: FrozenDisk,
  changes: Changes,
  { reserve, stores, turn }: CaptureWorkspace,
  { checkRoom, ...options }: Options,
): Promise<Stored> {
  // The size comes from QEMU, because the peer may have crashed after growing the disk and before recording the new
  // size.
  const { bytes } = content
  const read: ReadAround = async (at, into) => {
    await checkRoom()
    return readByBlocks((from, part) => content.read(from, part, true), at, into, isReadError)
  }
  const disk = { bytes, ...changes }
  // The image of a recovery point gets no list of block fingerprints for deduplication.
  const ingested =
    turn === undefined && reserve !== undefined
      ? await ingestListedRanges(disk, read, stores, {
          ...options,
          spareBytes: await spareBytes(reserve.path),
        })
      : await ingestRanges(disk, read, stores, options)
  const { manifest, newBytes } = must(ingested)
  return { image: manifest.image, bytes, newBytes }
}
