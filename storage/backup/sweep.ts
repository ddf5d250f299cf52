/**
 * Frees the space of blobs that no backup needs.
 *
 *   lock ─▶ mark what the records need ─▶ copy it out of sparse packs ─▶ new index ─▶ delete the old index and packs
 *
 * Invariant: a pack is deleted only after all its needed blobs were written to another pack and read back. Nothing is
 * deleted if a record, a group or a part cannot be read, because the blobs that it needs are then unknown; nor if a
 * second listing shows a record that was not read.
 */
import { mapAtOnce } from '../files/system/at-once.ts'
import { PARTIAL } from '../files/system/durable.ts'
import type { Task } from './backups.ts'
import type { Blob, Pack } from './blob-table.ts'
import { type Lock, lockToSweep, type Owner } from './locks.ts'
import { damaged, unusable } from './objects.ts'
import { type Index, readIndex } from './pack-index.ts'
import {
  baseIdOf,
  INDEX_BYTES,
  Packer,
  packName,
  readBlobs,
  type Reader,
  suspectName,
  writeIndex,
} from './packs.ts'
import { type Backup, nameOf, readBackups, RECORD, type Repository } from './repository.ts'
import { changed, idsIn, readParts, rowOf } from './trees.ts'

/**
 * A pack is compacted if less than this share of it is needed. So a repository is at most a fifth larger than it has to
 * be.
 */
const NEEDED_SHARE_MIN = 5 / 6
/** The number of pack files that are deleted after each check of this peer's lock on the backup repository. */
const DELETE_BATCH = 64
/**
 * The bounds on the bytes that a sweep (the garbage collection of a backup repository) copies before it deletes their
 * old pack files. Within these bounds it copies only as much as it has freed so far, because the disk may have no other
 * free space.
 */
const COPY_BYTES = { min: 1024 ** 2, max: 256 * 1024 ** 2 }

/**
 * Deletes the blobs that no backup needs. Returns the number of bytes freed, or `undefined` if the repository is in
 * use.
 */
export async function sweep(repository: Repository, owner: Owner, task: Task): Promise<number | undefined> {
  const lock = await lockToSweep(repository.objects, owner)
  if (lock === undefined) return undefined
  const packer = new Packer(repository)
  try {
    return await sweepLocked(repository, lock, packer, task)
  } finally {
    await packer.settled()
    await lock.release()
  }
}

async function sweepLocked(repository: Repository, lock: Lock, packer: Packer, task: Task): Promise<number> {
  const { objects } = repository
  task.progress({ phase: 'pruning' })
  const index = await readIndex(repository)
  const reader = { repository, index }
  const isNeeded = await mark(reader, task)
  const uses = index.packs.map((pack) => ({ pack, rows: [] as number[], bytes: pack.table?.length ?? 0 }))
  for (const [row, needed] of isNeeded.entries()) {
    const blob = needed ? index.blobs.at(row) : undefined
    const use = blob && uses[blob.pack]
    if (blob && use) use.rows.push(row)
    if (blob && use) use.bytes += blob.length
  }
  const gone = new Set<Pack>()
  const remove = async (packs: readonly Pack[]): Promise<void> => {
    for (let at = 0; at < packs.length; at += DELETE_BATCH) {
      task.signal.throwIfAborted()
      await lock.confirm()
      await mapAtOnce(packs.slice(at, at + DELETE_BATCH), async (pack) => {
        await objects.remove(packName(pack.id))
        if (pack.isSuspect) await objects.remove(suspectName(pack.id))
        gone.add(pack)
      })
    }
  }
  // Wholly unused packs are deleted first, because the disk may be too full for copying.
  await remove(uses.flatMap(({ pack, rows }) => (rows.length === 0 ? [pack] : [])))
  const sparse = uses.filter(
    ({ bytes, pack, rows }) => rows.length > 0 && !pack.isSuspect && bytes < NEEDED_SHARE_MIN * pack.bytes,
  )
  sparse.sort((a, b) => a.bytes - b.bytes)
  while (sparse.length > 0) {
    const freed = bytesOf([...gone]) - bytesOf(packer.written)
    let room = Math.min(COPY_BYTES.max, Math.max(COPY_BYTES.min, freed))
    const fitting = sparse.filter(({ bytes }) => (room -= bytes) >= 0)
    const batch = sparse.splice(0, Math.max(1, fitting.length))
    const blobs = batch.flatMap(({ rows }) => rows.map((row): Blob => index.blobs.at(row)))
    for await (const run of readBlobs(repository, index, blobs))
      for (const { blob, frame } of run) {
        if (frame === undefined) throw changed(reader, blob)
        await packer.add(blob.id, frame, baseIdOf(index, blob))
      }
    await packer.finish()
    await remove(batch.map(({ pack }) => pack))
  }
  await renewIndex(repository, index, gone, packer.written)
  const files = await mapAtOnce(['packs/', 'index/', 'points/'], (folder) => objects.list(folder))
  const left = files.flat().filter(({ name }) => LEFT.test(name) && name.endsWith(PARTIAL))
  await mapAtOnce(left, ({ name }) => objects.remove(name))
  return bytesOf([...gone, ...left]) - bytesOf(packer.written)
}

/**
 * Replaces the backup repository's index objects that are small, or have many unused entries. The remaining objects
 * stay, so that other hosts can keep them cached.
 */
async function renewIndex(
  repository: Repository,
  { objects, packs }: Index,
  gone: ReadonlySet<Pack>,
  written: readonly Pack[],
): Promise<void> {
  const left = packs.filter((pack) => !gone.has(pack))
  const byObject = Map.groupBy(left, ({ index }) => index)
  const isGood = (name: string, bytes: number): boolean => {
    const usedBytes = (byObject.get(name) ?? []).reduce((sum, { table }) => sum + (table?.length ?? 0), 0)
    return usedBytes >= NEEDED_SHARE_MIN * Math.max(bytes, INDEX_BYTES)
  }
  const old = [...objects].flatMap(([name, bytes]) => (isGood(name, bytes) ? [] : [name]))
  if (gone.size === 0 && old.length <= 1) return
  const moved = [undefined, ...old].flatMap((name) => byObject.get(name) ?? [])
  await writeIndex(repository, [...moved, ...written])
  await mapAtOnce(old, (name) => repository.objects.remove(name))
}

const bytesOf = (all: readonly { bytes: number }[]): number => all.reduce((sum, { bytes }) => sum + bytes, 0)

/**
 * Matches the temporary files that a killed process has left. The pattern is strict, because the folder may also hold
 * the operator's files.
 */
const LEFT = /\/([0-9a-f]{32}|[0-9A-Z]{26})\.\d+-\d+\./

/**
 * Returns, for each row of the backup repository's index, whether a backup needs that row's blob, if only as the base
 * to which a patch applies.
 */
async function mark(reader: Reader, task: Task): Promise<Uint8Array> {
  const { index } = reader
  const backups = await allBackups(reader)
  const isNeeded = new Uint8Array(index.blobs.size)
  const isRead = new Uint8Array(index.blobs.size)
  for (const group of new Set(backups.flatMap(({ images }) => images.flatMap(({ groups }) => groups)))) {
    task.signal.throwIfAborted()
    isNeeded[rowOf(reader, Buffer.from(group, 'hex'))] = 1
    for (const { part, row } of await readParts(reader, group, (each) => isRead[each] === 1)) {
      isNeeded[row] = isRead[row] = 1
      for (const { id } of idsIn(part)) isNeeded[rowOf(reader, id)] = 1
    }
  }
  // One pass from the last row of the index to the first marks all base blobs of needed patches, because a base has a
  // lower row than its patches.
  for (let row = isNeeded.length - 1; row >= 0; row--) {
    const base = isNeeded[row] === 1 ? index.blobs.at(row).base : undefined
    if (base !== undefined) isNeeded[base] = 1
  }
  return isNeeded
}

/**
 * Reads the records of all backups, and throws if any may have been missed. Under the lock no record is added, but
 * another host may delete a record. So a record that was not found counts as deleted only if a second listing lacks it
 * too.
 */
async function allBackups({ index, repository }: Reader): Promise<readonly Backup[]> {
  const { objects } = repository
  const { backups, unreadable } = await readBackups(repository)
  if (unreadable.length > 0)
    throw damaged(objects.place, `${unreadable[0]} has changed, so no space is freed`)
  const read = new Set(backups.map(nameOf))
  const listed = await objects.list('points/', index.packs.length > 0)
  const missed = listed.find(({ name }) => RECORD.test(name) && !read.has(name))
  if (missed === undefined) return backups
  const why = `it lists ${missed.name} but did not return it, so no space is freed`
  throw unusable(objects.place, why, `godwit backup prune ${objects.place}`)
}
