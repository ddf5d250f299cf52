/**
 * Merges the overlay of a disk into its base while the guest runs (docs/internals/decisions/0026-disks-held-once.md):
 *
 *   freeze ─▶ frozen ──hash──▶ hashed ──take the base──▶ taken ──steps──▶ merged
 *
 * A capture needs only the freeze and the hash, which together "seal" the disk: the store then holds the overlay's
 * chunks in place. Each step frees its part of the frozen overlay, so a merge needs only the space of one step. The
 * states are in disks.json (../files/layers.ts), and work goes on from there after a crash.
 *
 * Invariants:
 * - Files and headers change only inside `alone`, and a file is deleted or punched only after the guest's QEMU has let
 *   go of it.
 * - A part of the frozen overlay is dropped only after the guest's QEMU has opened the base at its full size. QEMU
 *   reads the size of a file once, and answers with zeros past that size.
 */
import { open, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { failureOf, GodwitError } from '../../../../../protocols/errors.ts'
import type { ChunkId, ImageId } from '../../../../../protocols/ids.ts'
import { must } from '../../../../../protocols/outcome.ts'
import { exists, syncFolder } from '../../../../../storage/files/system/durable.ts'
import { copySparse, discardExtents } from '../../../../../storage/files/system/sparse-files.ts'
import type { HeldFile } from '../../../../../storage/files/in-place/held-files.ts'
import type { Located } from '../../../../../storage/files/in-place/in-place.ts'
import { materialise } from '../../../../../storage/files/export/export.ts'
import type { ReadAround } from '../../../../../storage/files/import/damaged-chunks.ts'
import { readAround } from '../../../../../storage/files/system/bad-sectors.ts'
import type { Pace } from '../../../../../storage/files/system/pace.ts'
import type { ChunkAt } from '../../../../../storage/files/in-place/overlaid-chunks.ts'
import { locateChunks } from '../../../../../storage/files/in-place/overlaid-reads.ts'
import { ingestListedRanges } from '../../../../../storage/files/import/listed-ingest.ts'
import { OverlayFile } from '../../../../../storage/files/in-place/overlay-file.ts'
import { lastLine, runToEnd } from '../../../../../storage/files/workers/subprocess.ts'
import { ChunkSet } from '../../../../../storage/images/chunk-set.ts'
import type { ChangedExtents } from '../../../../../storage/images/image-reader.ts'
import {
  chunkAt,
  chunkCount,
  chunkLength,
  dataBytesOf,
  type Manifest,
} from '../../../../../storage/images/manifest.ts'
import { freeBytes, keepReserve, manifestOf, spareBytes } from '../../../common/host-files.ts'
import { unlessAborted } from '../../../common/waits.ts'
import type { OnProgress } from '../../../common/work.ts'
import type { Disk } from '../folder/staged-disks.ts'
import { hasSnapshots } from '../files/overlay-header.ts'
import { diskPath } from '../files/overlays.ts'
import { freeze, isReady, relink, type Writer } from './graph.ts'
import type { HeldBases } from './held-bases.ts'
import {
  addTop,
  baseName,
  baseOf,
  contentOf,
  deleteLent,
  deleteLentOverlays,
  deleteOthers,
  layerName,
  type Layers,
  linkAs,
  outgrownBy,
  ownName,
  pointAtBase,
  raiseTop,
  replaceByEmpty,
} from '../files/layers.ts'
import { type Facts, isTight, mayCopy, stepBytesFor } from './policy.ts'

/** One disk of a VM, of a kept copy or of a synchronous copy. */
export type DiskToMerge = {
  readonly name: string
  readonly folder: string
  readonly slot: number
  readonly read: () => Disk
  /** Writes the disk's merge state to disks.json, and syncs it. */
  readonly save: (layers: Layers) => Promise<void>
  /**
   * Runs `work` while nothing else opens or captures the disk. `work` receives the process that writes the disk, if
   * there is one.
   * @throws GodwitError BUSY
   */
  readonly alone: (work: (writer: Writer | undefined) => Promise<void>) => Promise<void>
  readonly signal: AbortSignal
  readonly pace: Pace
  readonly onProgress: OnProgress
}

export type MergePorts = {
  readonly held: HeldBases
  /** Returns whether a disk other than `disk` is or may be based on the file at `path`. */
  readonly isShared: (image: ImageId, path: string, disk: Disk) => Promise<boolean>
  /** Runs `work` in the disk folder's queue, so that no new disk is put on a base meanwhile. */
  readonly inTurn: (work: () => Promise<void>) => Promise<void>
  /** Offers the file at `path` as a backing file for other disks. Call it within `inTurn`. */
  readonly publish: (image: ImageId, path: string, disk: Disk) => Promise<void>
  /**
   * Stops offering a base file to other disks, which reverses `publish`. No other disk may be using the file. Call it
   * within `inTurn`.
   */
  readonly withdraw: (image: ImageId, disk: Disk) => Promise<void>
  /** Returns whether a new base is being written. Its writer may be reading chunks from this disk's base. */
  readonly isRead: () => boolean
  /** Gives the space that a merge step has freed back to the reserve for merges (reserve.ts). */
  readonly refillReserves: () => Promise<void>
}

type Layered = Disk & { readonly layers: Layers }

export class Merge {
  readonly #disk: DiskToMerge
  readonly #ports: MergePorts

  constructor(disk: DiskToMerge, ports: MergePorts) {
    this.#disk = disk
    this.#ports = ports
  }

  get state(): Layers['state'] {
    return this.#disk.read().layers?.state ?? 'merged'
  }

  /**
   * Collects the figures from which policy.ts decides whether to merge the disk's overlay into its base file.
   * @param spare The spare bytes of the disk's file system, if the caller has just read them.
   */
  async facts(coveredBytes: number, spare?: number): Promise<Omit<Facts, 'isBusy'>> {
    const { folder, slot } = this.#disk
    const disk = this.#disk.read()
    const base = await this.#baseImage()
    const isShared = await this.#ports.isShared(base.image, join(folder, baseName(slot, disk)), disk)
    return {
      coveredBytes,
      baseBytes: dataBytesOf(base),
      isShared,
      spareBytes: spare ?? (await spareBytes(folder)),
    }
  }

  /**
   * Reads the overlay's tables to count the bytes that it holds or hides (`coveredBytes` in policy.ts).
   * @throws GodwitError UNSUPPORTED for an overlay that cannot be merged.
   */
  async coveredBytes(path: string): Promise<number> {
    const base = await this.#baseImage()
    await using overlay = await OverlayFile.open(path)
    let bytes = 0
    for await (const { isZeros, length, start } of overlay.pieces())
      bytes += isZeros
        ? Math.min(length, hiddenIn(base, start, length).toArray().length * base.chunkBytes)
        : length
    return bytes
  }

  /**
   * Freezes the top overlay, unless the disk already has a frozen overlay, and makes an image of the disk as of the
   * freeze.
   * @returns The bytes of the image's new chunks.
   */
  async seal(): Promise<number> {
    if (this.state === 'hashed' || this.state === 'taken') return 0
    if (this.state === 'merged') await this.coveredBytes(diskPath(this.#disk.folder, this.#disk.slot))
    await this.#alone((writer) => (this.state === 'merged' ? this.#freeze(writer) : this.#arrange(writer)))
    return this.#hash()
  }

  /**
   * Merges the frozen overlay into the base, after `seal` has made its image.
   * @returns False if the disk is not sealed, or if its base is shared and cannot be copied.
   */
  async complete(): Promise<boolean> {
    if (this.state !== 'hashed' && this.state !== 'taken') return false
    const hidden = this.state === 'hashed' ? await this.#hiddenChunks() : undefined
    if (this.state === 'hashed' && !(await this.#take())) return false
    await this.#mergeSteps(hidden)
    await this.#finish()
    return true
  }

  async #freeze(writer: Writer | undefined): Promise<void> {
    const { folder, name, slot } = this.#disk
    const disk = this.#disk.read()
    // An overlay with internal snapshots is not frozen. The snapshots hold the last consistent content of a synchronous
    // copy that is catching up.
    if (await hasSnapshots(diskPath(folder, slot)))
      throw new GodwitError({ code: 'BUSY', vm: name, by: 'a catch-up' })
    // The base file must be complete. An incomplete base is read from an NBD socket, which is attached directly under
    // the top overlay, and would hide a frozen overlay.
    if (!(await exists(join(folder, baseName(slot, disk)))))
      throw new GodwitError({ code: 'BUSY', vm: name, by: `the first copy of disk ${slot}` })
    await this.#ports.held.stores.chunks.beginLinks()
    const number = (disk.layers?.number ?? 0) + 1
    await addTop(folder, slot, number, await this.#baseImage())
    const content = contentOf(disk)
    await this.#disk.save({ ...disk.layers, number, state: 'frozen', content, base: content })
    await this.#arrange(writer)
  }

  /** Brings the disk's files and QEMU's block graph into the state that disks.json records. */
  async #arrange(writer: Writer | undefined): Promise<void> {
    const { folder, slot } = this.#disk
    const disk = this.#layered()
    const { base, frozen } = this.#paths()
    const { number } = disk.layers
    if (writer === undefined) await deleteLent(folder)
    else await freeze(writer, slot, join(folder, layerName(slot, number + 1)), layerName(slot, number))
    await dropCache(frozen)
    if (writer !== undefined) await relink(writer, slot, frozen, base)
    await raiseTop(folder, slot, disk.layers)
    await pointAtBase(folder, slot, disk)
    await deleteOthers(folder, slot, disk.layers)
  }

  async #hash(): Promise<number> {
    const { held } = this.#ports
    const { onProgress, pace, signal } = this.#disk
    const { layers } = this.#layered()
    const paths = this.#paths()
    using base = await held.pin(paths.base)
    using frozen = await held.pin(paths.frozen, base)
    await using overlay = await OverlayFile.open(paths.frozen)
    await using file = await open(paths.base)
    // An encrypted store normally copies each chunk. If it lacks the space, it refers to the chunks in place, because
    // the merge must still finish.
    const isInPlace = held.isInPlace || (await this.#isTight())
    const locate = async (chunks: readonly ChunkAt[]) => {
      if (!isInPlace) await keepReserve(held.stores.chunks.segmentFiles.home)
      return locateChunks(file, overlay, chunks)
    }
    const read: ReadAround = async (position, into) =>
      overlay.readOver(position, into, await readAround(file, position, into))
    const changed: ChangedExtents = async (each) => {
      for await (const piece of overlay.pieces()) each(piece)
    }
    const inPlace = (chunks: readonly Located[]): Promise<void> =>
      held.stores.chunks.inPlace.refer(frozen, chunks)
    const part = { base: await manifestOf(layers.content, held.stores), bytes: overlay.bytes, changed }
    const options = { signal, onProgress, locate, pace, workers: held.workers, ...(isInPlace && { inPlace }) }
    const spare = await spareBytes(held.stores.chunks.segmentFiles.home)
    const ingested = await ingestListedRanges(part, read, held.stores, { ...options, spareBytes: spare })
    if (!ingested.ok) throw new GodwitError(ingested.failure)
    await this.#disk.save({ ...layers, state: 'hashed', content: ingested.value.manifest.image })
    return ingested.value.newBytes
  }

  /**
   * Returns the backing file's data chunks that zeros in the overlay hide. A TRIM also covers areas that were never
   * written, and the merge need not read those areas.
   */
  async #hiddenChunks(): Promise<ChunkSet> {
    const base = await this.#baseImage()
    await using overlay = await OverlayFile.open(this.#paths().frozen)
    const hidden = new ChunkSet(base)
    for await (const { isZeros, length, start } of overlay.pieces())
      if (isZeros)
        for (const index of hiddenIn(base, start, length))
          hidden.add({ start: index * base.chunkBytes, length: 1 })
    return hidden
  }

  /**
   * Gives the disk a base (backing file) of its own: a hard link to its base, or a copy if other disks use that base.
   * @returns False if the base is shared and may not be copied.
   */
  async #take(): Promise<boolean> {
    const { folder, name, slot } = this.#disk
    const { held, inTurn, isShared, withdraw } = this.#ports
    const { base: image = '', ...layers } = this.#layered().layers
    const { base, frozen } = this.#paths()
    const own = join(folder, ownName(slot, layers.number))
    const facts = await this.facts(await this.coveredBytes(frozen))
    if (facts.isShared && !mayCopy(facts)) return false
    await (facts.isShared ? this.#copyBase(base, own) : linkAs(base, own))
    await this.#disk.save({ ...layers, base: image, own: layers.number })
    await this.#alone((writer) => this.#arrange(writer))
    const take = async (): Promise<void> => {
      if (await isShared(image, own, this.#disk.read()))
        throw new GodwitError({ code: 'BUSY', vm: name, by: 'a new disk on its base' })
      await withdraw(image, this.#disk.read())
      await this.#disk.save({ ...layers, state: 'taken', before: image, own: layers.number })
    }
    await held.withoutHolding(image, () => inTurn(take))
    return true
  }

  /**
   * Copies a shared backing file. If the file has a bad sector, the copy is written from the chunk store. Chunks that
   * the store has lost too become zeros.
   */
  async #copyBase(base: string, own: string): Promise<void> {
    const { signal } = this.#disk
    const { chunks } = this.#ports.held.stores
    try {
      await copyAs(base, own, signal)
    } catch (error) {
      if (failureOf(error).code !== 'IO') throw error
      const image = await this.#baseImage()
      const standIn = async (index: number): Promise<Uint8Array> => {
        const id = chunkAt(image, index) as ChunkId
        // Only chunks that are known to be lost are replaced. A chunk in an unavailable pool is not lost.
        if (!(await chunks.salvage.list()).includes(id)) throw error
        return (await chunks.salvage.remainsOf(id, chunkLength(image, index))).content
      }
      must(await materialise(image, chunks, own, { signal, standIn }))
    }
  }

  async #mergeSteps(hidden: ChunkSet | undefined): Promise<void> {
    const { name, onProgress, pace, signal, slot } = this.#disk
    const { held, isRead, refillReserves } = this.#ports
    const { inPlace } = held.stores.chunks
    const disk = this.#layered()
    const paths = this.#paths()
    const image = await manifestOf(disk.layers.content, held.stores)
    using base = await held.pin(paths.base)
    using frozen = await held.pin(paths.frozen, base)
    await using overlay = await OverlayFile.open(paths.frozen, 'r+')
    // The disk's outdated images are discarded first, so that the merge need not preserve chunks that only they use.
    held.discard([...outgrownBy(disk), disk.layers.before ?? disk.image])
    await this.#freeEarlierOverlays(base, frozen)
    const terms = { isInPlace: held.isInPlace, isTight: await this.#isTight(), claims: await held.claims() }
    const merge = { base, held: frozen, overlay, disk: image, pace, signal, workers: held.workers, ...terms }
    await inPlace.merging(
      merge,
      () => unlessAborted(signal, held.mark()),
      async (mergeChunks) => {
        for (let start = 0; start < overlay.bytes;) {
          // When space is short the overlay's merge does not wait for a process that writes a backing file, because
          // that process may need the space. The process verifies each chunk, and begins again if a chunk has moved.
          if (isRead() && !terms.isTight)
            throw new GodwitError({ code: 'BUSY', vm: name, by: 'the writing of a base' })
          const { chunks, end } = await nextStep(overlay, image, {
            start,
            hidden,
            bytes: await this.#stepBytes(),
          })
          await mergeChunks(chunks, onProgress)
          await this.#alone(async (writer) => {
            // Before the first merge step QEMU reopens the base, which may have grown since QEMU read its size.
            if (writer !== undefined && start === 0) await relink(writer, slot, paths.frozen, paths.base)
            const unused = await overlay.drop({ start, length: end - start })
            if (writer !== undefined) await relink(writer, slot, paths.frozen, paths.base)
            await discardExtents(paths.frozen, unused, 'off')
          })
          // The sync is needed because some file systems reuse freed blocks only after their journal is written.
          await syncFolder(paths.frozen)
          await refillReserves()
          start = end
        }
      },
    )
  }

  /** The store reads the chunks of an earlier overlay together with the base, so it must let go of that overlay before the base changes. */
  async #freeEarlierOverlays(base: HeldFile, frozen: HeldFile): Promise<void> {
    const { folder, signal, slot } = this.#disk
    const { held } = this.#ports
    const earlier = (): HeldFile[] =>
      held.stores.chunks.files.overlaysOn(base).filter(({ number }) => number !== frozen.number)
    if (earlier().length === 0) return
    await deleteLentOverlays(folder, slot, this.#layered().layers)
    await unlessAborted(signal, held.freeSpace())
    const why =
      'this overlay has a hard link that Godwit has not made, and no merge of its disk ends until that link is deleted'
    for (const file of earlier())
      if (await held.stores.chunks.files.hasOtherName(file))
        throw new GodwitError({ code: 'IO', path: file.path, why })
  }

  /**
   * Replaces the frozen overlay with an empty overlay, and records the merge. The store's link to the old overlay
   * becomes an orphan, which garbage collection deletes.
   */
  async #finish(): Promise<void> {
    const { signal, slot } = this.#disk
    const { held, inTurn, publish } = this.#ports
    const disk = this.#layered()
    const paths = this.#paths()
    const { before: _, ...layers } = disk.layers
    await this.#alone(async (writer) => {
      if (writer !== undefined) await relink(writer, slot, undefined, paths.base)
      await replaceByEmpty(paths.frozen, baseName(slot, disk))
    })
    await inTurn(async () => {
      await this.#disk.save({ ...layers, state: 'merged', base: layers.content })
      await publish(layers.content, paths.base, this.#disk.read())
    })
    await unlessAborted(signal, held.freeSpace())
  }

  async #stepBytes(): Promise<number> {
    const { folder } = this.#disk
    const free = Math.min(
      await freeBytes(folder),
      await freeBytes(this.#ports.held.stores.chunks.segmentFiles.home),
    )
    return stepBytesFor(free, this.#ports.held.sizes)
  }

  async #isTight(): Promise<boolean> {
    const spareInStore = await spareBytes(this.#ports.held.stores.chunks.segmentFiles.home)
    return isTight(await this.coveredBytes(this.#paths().frozen), spareInStore)
  }

  #alone(work: (writer: Writer | undefined) => Promise<void>): Promise<void> {
    const { name, slot } = this.#disk
    return this.#disk.alone(async (writer) => {
      if (writer !== undefined && !(await isReady(writer, slot)))
        throw new GodwitError({ code: 'BUSY', vm: name, by: `the first copy of disk ${slot}` })
      await work(writer)
    })
  }

  #baseImage(): Promise<Manifest> {
    const disk = this.#disk.read()
    return manifestOf(baseOf(disk) ?? contentOf(disk), this.#ports.held.stores)
  }

  #layered(): Layered {
    return this.#disk.read() as Layered
  }

  #paths(): { readonly base: string; readonly frozen: string } {
    const { folder, slot } = this.#disk
    const disk = this.#layered()
    return {
      base: join(folder, baseName(slot, disk)),
      frozen: join(folder, layerName(slot, disk.layers.number)),
    }
  }
}

/** Yields the indexes of the non-zero chunks in a range of an image. */
function* hiddenIn(image: Manifest, start: number, length: number): Generator<number> {
  const end = Math.min(chunkCount(image), Math.ceil((start + length) / image.chunkBytes))
  for (let index = Math.floor(start / image.chunkBytes); index < end; index++)
    if (chunkAt(image, index) !== undefined) yield index
}

/**
 * Returns the chunks of the next merge step, which begins at `start` and covers about `bytes` of overlay data. `end` is
 * aligned to both a chunk and a cluster.
 */
async function nextStep(
  overlay: OverlayFile,
  image: Manifest,
  { bytes, hidden, start }: { start: number; bytes: number; hidden: ChunkSet | undefined },
): Promise<{ chunks: ChunkSet; end: number }> {
  const { chunkBytes } = image
  const unit = Math.max(chunkBytes, overlay.clusterBytes)
  const chunks = new ChunkSet(image)
  let end = overlay.bytes
  let sum = 0
  for await (const piece of overlay.pieces({ start, length: overlay.bytes - start })) {
    const past = piece.start + piece.length
    for (let at = piece.start; at < past; at += chunkBytes - (at % chunkBytes)) {
      if (at >= end) return { chunks, end }
      if (piece.isZeros && hidden?.has(Math.floor(at / chunkBytes)) === false) continue
      chunks.add({ start: at, length: 1 })
      sum += Math.min(past - at, chunkBytes - (at % chunkBytes))
      if (sum >= bytes) end = Math.min(end, (Math.floor(at / unit) + 1) * unit)
    }
  }
  return { chunks, end: overlay.bytes }
}

/** Drops a file from the host's page cache. QEMU has written the file with direct I/O, so cached pages may be stale. */
async function dropCache(path: string): Promise<void> {
  await syncFolder(path)
  const { startError, status, stderr } = await runToEnd(
    ['dd', `if=${path}`, 'iflag=nocache', 'count=0', 'status=none'],
    {},
  )
  if (status !== 0) throw new GodwitError({ code: 'IO', path, why: startError?.message ?? lastLine(stderr) })
}

/** Copies a file atomically, preserving its holes, and syncs the copy. */
async function copyAs(from: string, to: string, signal: AbortSignal): Promise<void> {
  const copy = `${to}.new`
  try {
    await rm(copy, { force: true })
    await copySparse([from], copy, signal)
    await syncFolder(copy)
    await rename(copy, to)
    await syncFolder(dirname(to))
  } finally {
    await rm(copy, { force: true })
  }
}
