/**
 * Merges the overlay of a disk into its base while the guest runs (docs/internals/decisions/0026-disks-held-once.md):
 *
 *   freeze ─▶ frozen ──hash──▶ hashed ──take the base──▶ taken ──steps──▶ merged
 *
 * A capture needs only the first two: the store then holds the overlay's chunks in place. Each step gives its part of the frozen overlay
 * back, so a merge needs only the room of one step. The states are in disks.json (../files/layers.ts), and work goes on from there after a crash.
 *
 * Invariants:
 * - Files and headers change only inside `alone`, and a file is deleted or punched only after the guest's QEMU has let go of it.
 * - A part of the frozen overlay is dropped only after the guest's QEMU has opened the base at its full size. QEMU reads the size of a
 *   file once, and answers with zeros past that size.
 */
import { open, rename, rm, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { failureOf, GodwitError } from '../../../../../protocols/errors.ts'
import type { ChunkId, ImageId } from '../../../../../protocols/ids.ts'
import { must } from '../../../../../protocols/outcome.ts'
import { exists, syncFolder } from '../../../../../storage/files/system/durable.ts'
import { copySparse, punchHoles } from '../../../../../storage/files/system/sparse-files.ts'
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
  /** Synced. */
  readonly save: (layers: Layers) => Promise<void>
  /** Runs `work` while nothing opens or captures the disk, with what writes it, if anything does. @throws GodwitError BUSY */
  readonly alone: (work: (writer: Writer | undefined) => Promise<void>) => Promise<void>
  readonly signal: AbortSignal
  readonly pace: Pace
  readonly onProgress: OnProgress
}

export type MergePorts = {
  readonly held: HeldBases
  /** Whether another disk is based on this file, or may be. */
  readonly isShared: (image: ImageId, path: string, disk: Disk) => Promise<boolean>
  /** No disk is put on a base meanwhile. */
  readonly inTurn: (work: () => Promise<void>) => Promise<void>
  /** Lets other disks be based on this file. Call it in turn. */
  readonly publish: (image: ImageId, path: string, disk: Disk) => Promise<void>
  /** Undoes that for a file that is not shared. Call it in turn. */
  readonly withdraw: (image: ImageId, disk: Disk) => Promise<void>
  /** Whether a new base is being written, which may be read from this one. */
  readonly isRead: () => boolean
  /** Gives the room that a step has freed back to the reserve for merges (reserve.ts). */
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

  /** @param spare What is spare on the disk's file system, if the caller has just read it. */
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

  /** Reads the overlay's tables to count `coveredBytes` of policy.ts. @throws GodwitError UNSUPPORTED for one that cannot be merged. */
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

  /** Freezes the overlay, unless one is frozen, and makes an image of the disk up to there. @returns The bytes of its new chunks. */
  async seal(): Promise<number> {
    if (this.state === 'hashed' || this.state === 'taken') return 0
    if (this.state === 'merged') await this.coveredBytes(diskPath(this.#disk.folder, this.#disk.slot))
    await this.#alone((writer) => (this.state === 'merged' ? this.#freeze(writer) : this.#arrange(writer)))
    return this.#hash()
  }

  /** Merges a disk that is sealed. @returns False while its base is shared, and cannot be copied. */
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
    // QEMU's internal snapshots keep the last whole content of a copy that catches up.
    if (await hasSnapshots(diskPath(folder, slot)))
      throw new GodwitError({ code: 'BUSY', vm: name, by: 'a catch-up' })
    // A base that a process serves goes right under the top overlay.
    if (!(await exists(join(folder, baseName(slot, disk)))))
      throw new GodwitError({ code: 'BUSY', vm: name, by: `the first copy of disk ${slot}` })
    await this.#ports.held.stores.chunks.beginLinks()
    const number = (disk.layers?.number ?? 0) + 1
    await addTop(folder, slot, number, await this.#baseImage())
    const content = contentOf(disk)
    await this.#disk.save({ ...disk.layers, number, state: 'frozen', content, base: content })
    await this.#arrange(writer)
  }

  /** Makes the files, and what QEMU has open, as the record has them. */
  async #arrange(writer: Writer | undefined): Promise<void> {
    const { folder, slot } = this.#disk
    const [disk, { base, frozen }] = [this.#layered(), this.#paths()]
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
    const [{ layers }, paths] = [this.#layered(), this.#paths()]
    using base = await held.pin(paths.base)
    using frozen = await held.pin(paths.frozen, base)
    await using overlay = await OverlayFile.open(paths.frozen)
    await using file = await open(paths.base)
    // An encrypted store takes a copy of each chunk, unless it lacks the room. The merge must end all the same.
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

  /** The chunks with data that the overlay's zeros lie on. A TRIM also covers all that was never written, which need not be read. */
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

  /** Makes the base the disk's own: the same file under another name, or a copy if other disks use it. @returns Whether it has. */
  async #take(): Promise<boolean> {
    const { folder, name, slot } = this.#disk
    const { held, inTurn, isShared, withdraw } = this.#ports
    const { base: image = '', ...layers } = this.#layered().layers
    const [{ base, frozen }, own] = [this.#paths(), join(folder, ownName(slot, layers.number))]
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

  /** Copies a shared base. If the base has a bad sector, the copy is written from the store. Chunks that the store has lost too become zeros. */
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
        // A chunk that is only in a pool that is away is not lost.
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
    const [disk, paths] = [this.#layered(), this.#paths()]
    const image = await manifestOf(disk.layers.content, held.stores)
    using base = await held.pin(paths.base)
    using frozen = await held.pin(paths.frozen, base)
    await using overlay = await OverlayFile.open(paths.frozen, 'r+')
    // What only these images have need not be saved.
    held.discard([...outgrownBy(disk), disk.layers.before ?? disk.image])
    await this.#freeEarlierOverlays(base, frozen)
    const terms = { isInPlace: held.isInPlace, isTight: await this.#isTight(), claims: await held.claims() }
    const merge = { base, held: frozen, overlay, disk: image, pace, signal, workers: held.workers, ...terms }
    await inPlace.merging(
      merge,
      () => unlessAborted(signal, held.mark()),
      async (mergeChunks) => {
        for (let start = 0; start < overlay.bytes;) {
          // When room is short the merge does not wait for a process that writes a base, because that process may need the room.
          // The process verifies each chunk, and begins again if a chunk has moved.
          if (isRead() && !terms.isTight)
            throw new GodwitError({ code: 'BUSY', vm: name, by: 'the writing of a base' })
          const { chunks, end } = await nextStep(overlay, image, {
            start,
            hidden,
            bytes: await this.#stepBytes(),
          })
          await mergeChunks(chunks, onProgress)
          await this.#alone(async (writer) => {
            // The base may have grown since QEMU opened it.
            if (writer !== undefined && start === 0) await relink(writer, slot, paths.frozen, paths.base)
            const unused = await overlay.drop({ start, length: end - start })
            if (writer !== undefined) await relink(writer, slot, paths.frozen, paths.base)
            await punchHoles(paths.frozen, unused, 'off')
          })
          // Some file systems hand out freed blocks only after their journal is written.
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
    for (const { path } of earlier())
      if (((await stat(path).catch(() => undefined))?.nlink ?? 0) > 1)
        throw new GodwitError({ code: 'IO', path, why })
  }

  /** The store's link to the frozen overlay becomes an orphan, which the collection deletes. */
  async #finish(): Promise<void> {
    const { signal, slot } = this.#disk
    const { held, inTurn, publish } = this.#ports
    const [disk, paths] = [this.#layered(), this.#paths()]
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

/** The chunks with data in a part of an image. */
function* hiddenIn(image: Manifest, start: number, length: number): Generator<number> {
  const end = Math.min(chunkCount(image), Math.ceil((start + length) / image.chunkBytes))
  for (let index = Math.floor(start / image.chunkBytes); index < end; index++)
    if (chunkAt(image, index) !== undefined) yield index
}

/** The chunks from `start` on in which the overlay has about `bytes`. `end` is that of a chunk and of a cluster. */
async function nextStep(
  overlay: OverlayFile,
  image: Manifest,
  { bytes, hidden, start }: { start: number; bytes: number; hidden: ChunkSet | undefined },
): Promise<{ chunks: ChunkSet; end: number }> {
  const { chunkBytes } = image
  const unit = Math.max(chunkBytes, overlay.clusterBytes)
  const chunks = new ChunkSet(image)
  let [end, sum] = [overlay.bytes, 0]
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

/** QEMU has written the file past the host's cache, which may have pages from before. */
async function dropCache(path: string): Promise<void> {
  await syncFolder(path)
  const { startError, status, stderr } = await runToEnd(
    ['dd', `if=${path}`, 'iflag=nocache', 'count=0', 'status=none'],
    {},
  )
  if (status !== 0) throw new GodwitError({ code: 'IO', path, why: startError?.message ?? lastLine(stderr) })
}

/** Atomic and synced, with the holes of `from`. */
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
