/**
 * Frees the space of blobs that no backup needs.
 *
 *   lock ─▶ mark what the records need ─▶ copy it out of packs that are much unused ─▶ new index ─▶ delete the old index and packs
 *
 * Invariant: a pack is deleted only after all that is needed of it was written to another and read back. Nothing is deleted if a record,
 * a group or a part cannot be read, because what it needs is not known; nor if a second list has a record that was not read.
 */
import { PARTIAL } from '../files/system/durable.ts'
import type { Task } from './backups.ts'
import type { Blob, Pack } from './blob-table.ts'
import { type Lock, lockToSweep, type Owner } from './locks.ts'
import { damaged, mapAtOnce, unusable } from './objects.ts'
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

/** A pack of which less is needed is copied. So a repository is at most a fifth larger than it has to be. */
const NEEDED_SHARE_MIN = 5 / 6
/** Packs that are deleted after one look at the lock. */
const DELETE_BATCH = 64
/** What is copied before its packs are deleted. Within these bounds it is what the sweep has freed so far: the disk may have no more room. */
const COPY_BYTES = { min: 1024 ** 2, max: 256 * 1024 ** 2 }

/** @returns the bytes that it has freed; undefined if the repository is in use. */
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
  // First, because the disk may be full.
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

/** Replaces the index objects that are small, or much unused. Other hosts keep their copies of the rest. */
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

/** Files that a kill has left. The folder may also have files of the operator. */
const LEFT = /\/([0-9a-f]{32}|[0-9A-Z]{26})\.\d+-\d+\./

/** For each row of the index whether a backup needs it, if only as the base of a patch. */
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
  // Downwards, because a base has a lower row than its patches.
  for (let row = isNeeded.length - 1; row >= 0; row--) {
    const base = isNeeded[row] === 1 ? index.blobs.at(row).base : undefined
    if (base !== undefined) isNeeded[base] = 1
  }
  return isNeeded
}

/** Under the lock no record is added, but another host may delete one. So a record that was not found is gone only if no later list has it. */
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
