/**
 * Writes a recovery point into a repository. Only chunks and parts of manifests that the repository lacks are read and written, and a chunk
 * of which little has changed as a patch (patches.ts).
 *
 *   lock ─▶ packs, each read back ─▶ index ─▶ record ─▶ check that the lock has held
 *
 * Invariant: it only adds objects, and the record comes last. After a kill the next backup uses the packs that were written.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { contentOf } from '../../protocols/points.ts'
import { WORKERS } from '../files/pack-pool.ts'
import { toPromise } from '../images/answer-promise.ts'
import { pack } from '../images/chunk-content.ts'
import { dataBytesOf, type Manifest, partsOf } from '../images/manifest.ts'
import { HASH_BYTES, partCount } from '../images/merkle.ts'
import type { Order, Stores, Task } from './backups.ts'
import { BlobTable } from './blob-table.ts'
import { lockToWrite, type Owner } from './locks.ts'
import { mapAtOnce } from './objects.ts'
import { Packer, readIndex, writeIndex } from './packs.ts'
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

/** Chunks that are read from the store together. */
const BATCH = 16
/** Batches in progress: while the workers compare some, the next are read. */
const AHEAD = WORKERS + 2

export async function save(
  repository: Repository,
  stores: Stores,
  order: Order,
  owner: Owner,
  task: Task,
): Promise<Backup> {
  const { objects } = repository
  const names = [...new Set(contentOf(order.point.disks, order.point).map(({ image }) => image))]
  const manifests = await mapAtOnce(names, (image) =>
    toPromise<Manifest>((done) => stores.manifests.get(image, done)),
  )
  const totalBytes = manifests.reduce((sum, each) => sum + dataBytesOf(each), 0)
  const waits = (): void => task.progress({ phase: 'waiting for a prune' })
  const lock = await lockToWrite(objects, owner, task.signal, waits)
  const packer = new Packer(repository)
  const batches: Promise<NewBlob[]>[] = []
  const packBatches = async (left: number): Promise<void> => {
    while (batches.length > left)
      for (const { base, frame, id } of (await batches.shift()) ?? []) await packer.add(id, frame, base)
  }
  try {
    const [index, last] = await Promise.all([
      readIndex(repository),
      readLastBackup(repository, order.point.vm),
    ])
    const reader = { repository, index }
    const added = new BlobTable()
    let doneBytes = 0

    /** Whether the caller has to add the blob. */
    const claim = (id: Buffer): boolean => {
      const row = index.blobs.find(id)
      if ((row !== -1 && row < index.soundRows) || added.find(id) !== -1) return false
      added.add({ id, pack: 0, start: 0, length: 0 })
      return true
    }

    const addNode = async (content: Buffer | undefined): Promise<Buffer> => {
      if (content === undefined) return Buffer.alloc(HASH_BYTES)
      const id = blobIdOf(content)
      if (claim(id)) await packer.add(id, pack(content))
      return id
    }

    /** @returns a copy of the part; undefined if it has only zeros. */
    const addChunks = async (
      borrowed: Buffer,
      chunkBytes: number,
      bases: () => Promise<BaseAt>,
    ): Promise<Buffer | undefined> => {
      const part = Buffer.from(borrowed)
      const ids = idsIn(part)
      const missing = ids.filter(({ id }) => claim(id))
      const baseAt = missing.length === 0 ? undefined : await bases()
      for (let first = 0; first < missing.length; first += BATCH) {
        task.signal.throwIfAborted()
        const chunks = missing.slice(first, first + BATCH).map(({ at, id }) => ({ id, base: baseAt?.(at) }))
        const batch = blobsFor(reader, stores, chunks)
        // Its failure is thrown when its turn comes.
        batch.catch(() => {})
        batches.push(batch)
        await packBatches(AHEAD - 1)
      }
      doneBytes = Math.min(totalBytes, doneBytes + ids.length * chunkBytes)
      if (missing.length > 0) task.progress({ phase: 'writing', doneBytes, totalBytes })
      return ids.length === 0 ? undefined : part
    }

    const images: StoredImage[] = []
    for (const manifest of manifests) {
      const { bytes, chunkBytes, image } = manifest
      const groups: string[] = []
      const parts: (Buffer | undefined)[] = []
      const before = last?.point.disks[order.point.disks.findIndex((disk) => disk.image === image)]
      const bases = basesIn(
        reader,
        last?.images.find((each) => each.image === before?.image),
      )
      for (const part of partsOf(manifest)) {
        const number = groups.length * GROUP_PARTS + parts.length
        parts.push(await addChunks(part, chunkBytes, () => bases(number)))
        if (parts.length < GROUP_PARTS && number + 1 < partCount(manifest)) continue
        await packBatches(0)
        // One after the other in a pack, so that one request reads them.
        const ids: Buffer[] = []
        for (const each of parts.splice(0)) ids.push(await addNode(each))
        groups.push((await addNode(Buffer.concat(ids))).toString('hex'))
        await nextTurn(undefined, { signal: task.signal })
      }
      images.push({ image, bytes, chunkBytes, groups })
    }
    await packer.finish()
    const indexBytes = await writeIndex(repository, [...index.unindexed, ...packer.written])
    const addedBytes = packer.written.reduce((sum, each) => sum + each.bytes, indexBytes)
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
