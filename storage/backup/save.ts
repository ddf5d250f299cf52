/**
 * Writes a recovery point into a repository. Only chunks and parts of manifests that the repository lacks are read and
 * written, and a chunk of which little has changed is written as a patch (patches.ts).
 *
 *   lock ─▶ packs, each read back ─▶ index ─▶ record ─▶ check that the lock has held
 *
 * Invariant: it only adds objects, and the record comes last. After a kill the next backup uses the packs that were
 * written.
 */
import { mapAtOnce } from '../files/system/at-once.ts'
import { contentOf } from '../../protocols/points.ts'
import { WORKERS } from '../files/workers/pack-pool.ts'
import { pack } from '../images/chunk-content.ts'
import { groupCount, HASH_BYTES, PART_BYTES } from '../images/merkle.ts'
import type { Order, Task } from './backups.ts'
import type { Pack } from './blob-table.ts'
import { IdSet } from './id-table.ts'
import type { LocalImages } from './local-images.ts'
import { lockToWrite, type Owner } from './locks.ts'
import { readIndex } from './pack-index.ts'
import { Packer, writeIndex } from './packs.ts'
import { type BaseAt, basesIn, blobsFor, type NewBlob } from './patches.ts'
import {
  type Backup,
  nameOf,
  readLastBackup,
  type Repository,
  type StoredImage,
  writeBackup,
} from './repository.ts'
import { blobIdOf, GROUP_PARTS, idsIn } from './trees.ts'

/** The number of chunks that are read from the store together. */
const BATCH = 16
/**
 * The number of batches in progress. While the workers compare some batches with their bases, the next batches are
 * read.
 */
const AHEAD = WORKERS + 2
/** The number of packs (16 GiB) whose tables are collected in memory before they are written to an index object. */
const INDEX_PACKS = 2_048

export async function save(
  repository: Repository,
  local: LocalImages,
  order: Order,
  owner: Owner,
  task: Task,
): Promise<Backup> {
  const { objects } = repository
  const names = [...new Set(contentOf(order.point.disks, order.point).map(({ image }) => image))]
  const sizes = await mapAtOnce(names, async (image) => ({ image, ...(await local.sizeOf(image)) }))
  const totalBytes = sizes.reduce((sum, { dataBytes }) => sum + dataBytes, 0)
  const waits = (): void => task.progress({ phase: 'waiting for a prune' })
  const lock = await lockToWrite(objects, owner, task.signal, waits)
  const packer = new Packer(repository)
  const batches: Promise<NewBlob[]>[] = []
  const packBatches = async (left: number): Promise<void> => {
    while (batches.length > left)
      for (const { base, frame, id } of (await batches.shift()) ?? []) await packer.add(id, frame, base)
  }
  try {
    const [index, last] = await Promise.all([readIndex(repository), readLastBackup(repository, order)])
    const reader = { repository, index }
    const added = new IdSet()
    let doneBytes = 0
    let addedBytes = 0

    const indexWritten = async (others: readonly Pack[] = []): Promise<void> => {
      const written = packer.written.splice(0)
      const indexBytes = await writeIndex(repository, [...others, ...written])
      addedBytes += written.reduce((sum, each) => sum + each.bytes, indexBytes)
    }

    /**
     * Returns whether the caller has to add the blob: the repository has no undamaged copy, and this backup has not
     * claimed it before.
     */
    const claim = (id: Buffer): boolean => {
      const row = index.blobs.find(id)
      return (row === -1 || row >= index.soundRows) && added.add(id)
    }

    const addNode = async (content: Buffer | undefined): Promise<Buffer> => {
      if (content === undefined) return Buffer.alloc(HASH_BYTES)
      const id = blobIdOf(content)
      if (claim(id)) await packer.add(id, pack(content))
      return id
    }

    /**
     * Adds the chunks of a manifest part that the repository lacks. Returns the part, or `undefined` if it has only
     * zeros.
     */
    const addChunks = async (
      part: Buffer,
      chunkBytes: number,
      bases: () => Promise<BaseAt>,
    ): Promise<Buffer | undefined> => {
      const ids = idsIn(part)
      const missing = ids.filter(({ id }) => claim(id))
      const baseAt = missing.length === 0 ? undefined : await bases()
      for (let first = 0; first < missing.length; first += BATCH) {
        task.signal.throwIfAborted()
        const chunks = missing.slice(first, first + BATCH).map(({ at, id }) => ({ id, base: baseAt?.(at) }))
        const batch = blobsFor(reader, local, chunks)
        // This prevents an unhandled rejection. The batch's error is thrown later, when `packBatches` awaits it.
        batch.catch(() => {})
        batches.push(batch)
        await packBatches(AHEAD - 1)
      }
      doneBytes = Math.min(totalBytes, doneBytes + ids.length * chunkBytes)
      if (missing.length > 0) task.progress({ phase: 'writing', doneBytes, totalBytes })
      return ids.length === 0 ? undefined : part
    }

    const images: StoredImage[] = []
    for (const { bytes, chunkBytes, image } of sizes) {
      const groups: string[] = []
      const before = last?.point.disks[order.point.disks.findIndex((disk) => disk.image === image)]
      const bases = basesIn(
        reader,
        last?.images.find((each) => each.image === before?.image),
      )
      for (let group = 0; group < groupCount({ bytes, chunkBytes }); group++) {
        task.signal.throwIfAborted()
        const hashes = await local.group(image, group)
        const parts = hashes === undefined ? Array.from<Buffer | undefined>({ length: GROUP_PARTS }) : []
        const all = hashes ?? Buffer.alloc(0)
        for (let at = 0; at < all.length; at += PART_BYTES) {
          const number = group * GROUP_PARTS + parts.length
          parts.push(await addChunks(all.subarray(at, at + PART_BYTES), chunkBytes, () => bases(number)))
        }
        await packBatches(0)
        // The parts of one group of the manifest's chunk hashes are stored next to each other in a pack of the backup
        // repository, so that one request reads them.
        const ids: Buffer[] = []
        for (const each of parts) ids.push(await addNode(each))
        groups.push((await addNode(Buffer.concat(ids))).toString('hex'))
        if (packer.written.length >= INDEX_PACKS) await indexWritten()
      }
      images.push({ image, bytes, chunkBytes, groups })
    }
    await packer.finish()
    await indexWritten(index.packs.filter((each) => each.index === undefined))
    const backup = { ...order, images, addedBytes }
    task.signal.throwIfAborted()
    await lock.confirm()
    const isNew = (await objects.get(nameOf(backup))) === undefined
    await writeBackup(repository, backup)
    await lock.confirm().catch(async (error: unknown) => {
      if (isNew) await objects.remove(nameOf(backup))
      throw error
    })
    task.progress({ doneBytes: totalBytes, totalBytes })
    return backup
  } finally {
    await Promise.allSettled(batches)
    await packer.settled()
    await lock.release()
  }
}
