/**
 * A LevelDB folder for the store and the chunk index: with a format version, locked, and usable again after a failed
 * write.
 *
 * LevelDB does not survive a full disk: bytes of the failed record stay in its write buffer, or are missing in the
 * middle of its log. So writes that it acknowledges later may be gone after a restart, and the failed one may be there.
 * Therefore, after a failed batch, the folder is reopened and the batch's keys get their previous values before
 * anything else is written. Until there is disk space for that, reads work and writes fail.
 */
import { open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Level } from 'level'
import { failureOf, GodwitError, type Failure } from '../../protocols/errors.ts'
import { DATABASE_REOPEN_BYTES } from '../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'

export type Key = string | Uint8Array
export type Change<K extends Key> =
  | { readonly type: 'put'; readonly key: K; readonly value: Uint8Array }
  | { readonly type: 'del'; readonly key: K }

export type Database<K extends Key> = {
  entries(): AsyncIterable<readonly [K, Uint8Array]>
  /** Returns the keys from `gte` up to but not including `lt`, in order. */
  keys(range: { readonly gte: K; readonly lt: K }): Promise<K[]>
  /** Returns the first `limit` entries after a key, in order. */
  page(gt: K, limit: number): Promise<(readonly [K, Uint8Array])[]>
  getMany(keys: readonly K[]): Promise<(Uint8Array | undefined)[]>
  /**
   * Applies the changes atomically. Only one call may run at a time.
   * @throws GodwitError DISK_FULL, IO
   */
  batch(changes: readonly Change<K>[], sync: boolean): Promise<void>
  close(): Promise<void>
}

export type Layout<K extends Key> = {
  readonly keyEncoding: K extends string ? 'utf8' : 'view'
  /** The key under which the folder's format version is stored. */
  readonly versionKey: K
  readonly version: number
  /**
   * The format version that a new folder gets, if it is lower than `version` so that older releases can still open the
   * folder.
   */
  readonly created?: number
}

/** The size of LevelDB's memtable and log. LevelDB's default suffices for small batches. */
const WRITE_BUFFER_BYTES = DATABASE_REOPEN_BYTES / 2
/** The size of LevelDB's block cache. The default of 8 MiB is too much of a peer's memory. */
const CACHE_BYTES = 2 * 1024 * 1024
/**
 * The name of a temporary file that tests whether there is enough space to reopen LevelDB. A crash may leave the file,
 * which LevelDB ignores.
 */
const ROOM = 'room'

/** Opens a database. Fails with DATA_LOCKED, DATA_NEWER, DATA_CORRUPT, DISK_FULL or IO if the folder cannot be opened. */
export async function openDatabase<K extends Key>(
  folder: string,
  layout: Layout<K>,
): Promise<Outcome<Database<K>>> {
  const level = newLevel(folder, layout)
  try {
    await level.open()
    await rm(join(folder, ROOM), { force: true })
    await checkVersion(level, folder, layout)
    return ok(databaseOn(level, folder, layout))
  } catch (error) {
    await level.close()
    return failed(levelFailure(error, folder))
  }
}

const newLevel = <K extends Key>(folder: string, { keyEncoding }: Layout<K>): Level<K, Uint8Array> =>
  new Level<K, Uint8Array>(folder, {
    keyEncoding,
    valueEncoding: 'view',
    writeBufferSize: WRITE_BUFFER_BYTES,
    cacheSize: CACHE_BYTES,
  })

async function checkVersion<K extends Key>(
  level: Level<K, Uint8Array>,
  folder: string,
  { versionKey, version, created = version }: Layout<K>,
): Promise<void> {
  const found: Uint8Array | undefined = await level.get(versionKey)
  if (found === undefined) {
    const some = await level.keys({ limit: 1 }).all()
    if (some.length > 0) throw corrupt(folder, 'it has records but no format version')
    return level.put(versionKey, Buffer.from(String(created)), { sync: true })
  }
  const number = Number(Buffer.from(found).toString())
  if (!Number.isInteger(number) || number < 1) throw corrupt(folder, 'its format version is no number')
  if (number > version)
    throw new GodwitError({ code: 'DATA_NEWER', folder, version: number, supported: version })
}

const corrupt = (what: string, why: string): GodwitError =>
  new GodwitError({ code: 'DATA_CORRUPT', what, why })

function databaseOn<K extends Key>(
  opened: Level<K, Uint8Array>,
  folder: string,
  layout: Layout<K>,
): Database<K> {
  let level = opened
  /** The previous values of a failed batch's keys, which must be restored before any other write. */
  let undo: Change<K>[] | undefined

  const priorOf = async (changes: readonly Change<K>[]): Promise<Change<K>[]> => {
    const keys = changes.map(({ key }) => key)
    const values: (Uint8Array | undefined)[] = await level.getMany(keys)
    return keys.map((key, i) => {
      const value = values[i]
      return value === undefined ? { type: 'del', key } : { type: 'put', key, value }
    })
  }
  /** A promise on which reads wait while the folder is being reopened. */
  let reopening: Promise<void> = Promise.resolve()
  const reopen = async (changes: readonly Change<K>[]): Promise<void> => {
    if (level.status === 'open') {
      await probeRoom(folder)
      await level.close()
    }
    level = newLevel(folder, layout)
    await level.open()
    await level.batch([...changes], { sync: true })
  }
  const withFailure = async <T>(run: () => Promise<T>): Promise<T> => {
    try {
      return await run()
    } catch (error) {
      throw new GodwitError(levelFailure(error, folder), { cause: error })
    }
  }

  const read = <T>(run: () => Promise<T>): Promise<T> =>
    withFailure(async () => {
      await reopening
      return run()
    })

  return {
    async *entries() {
      try {
        yield* level.iterator()
      } catch (error) {
        throw new GodwitError(levelFailure(error, folder), { cause: error })
      }
    },
    keys: (range) => read(() => level.keys(range).all()),
    page: (gt, limit) => read(() => level.iterator({ gt, limit }).all()),
    getMany: (keys) => read(() => level.getMany([...keys])),
    batch: (changes, sync) =>
      withFailure(async () => {
        if (undo !== undefined) {
          const reopened = reopen(undo)
          reopening = reopened.catch(() => {})
          await reopened
        }
        undo = undefined
        try {
          await level.batch([...changes], { sync })
        } catch (error) {
          undo = []
          undo = await priorOf(changes)
          throw error
        }
      }),
    close: () => withFailure(() => level.close()),
  }
}

/** Throws ENOSPC if there is not enough space to reopen LevelDB. Closing the database would then make even reads fail. */
async function probeRoom(folder: string): Promise<void> {
  const path = join(folder, ROOM)
  const file = await open(path, 'w')
  try {
    const block = Buffer.alloc(1024 * 1024, 1)
    for (let at = 0; at < DATABASE_REOPEN_BYTES; at += block.length) await file.writeFile(block)
    await file.datasync()
  } finally {
    await file.close()
    await rm(path)
  }
}

/** Matches strerror's messages for a full disk, because LevelDB reports errors only as English text. */
const FULL = /No space left on device|Disk quota exceeded/

function levelFailure(error: unknown, folder: string): Failure {
  const { code, message, cause } = error as { code?: unknown; message?: unknown; cause?: unknown }
  if (code === 'LEVEL_DATABASE_NOT_OPEN' && cause !== undefined) return levelFailure(cause, folder)
  if (FULL.test(String(message))) return { code: 'DISK_FULL', path: folder }
  if (code === 'LEVEL_LOCKED') return { code: 'DATA_LOCKED', folder }
  if (code === 'LEVEL_CORRUPTION')
    return { code: 'DATA_CORRUPT', what: folder, why: String(message).slice(0, 300) }
  if (typeof code === 'string' && code.startsWith('LEVEL_'))
    return { code: 'IO', path: folder, why: String(message).slice(0, 300) }
  const failure = failureOf(error)
  // The folder is added as the path, because an error on an open file does not name the file.
  return failure.code === 'DISK_FULL' || failure.code === 'IO' ? { ...failure, path: folder } : failure
}
