/**
 * The store on LevelDB, with group commit: writes that arrive while a batch is being synced form the next batch, in
 * order, with one fsync for all.
 *
 * When a batch fails, the writes queued behind it fail too, because their callers relied on it. So the disk always
 * holds a prefix of what was written. Later writes start afresh.
 *
 * Callers bound the queue: proposals, jobs and grants have limits of their own.
 *
 * The seal (seal.ts), which is written with each batch that it covers, detects records that LevelDB lost or changed
 * silently.
 */
import assert from 'node:assert/strict'
import { failureOf, type Failure } from '../../protocols/errors.ts'
import { failed, ok, type Done, type Outcome } from '../../protocols/outcome.ts'
import { key } from '../keyspace.ts'
import { pairsUnder } from '../sorted-records.ts'
import { Seal } from '../seal.ts'
import type { Op, Store } from '../store.ts'
import { openDatabase, type Change, type Database } from './database.ts'

export type LevelStore = Store & {
  /** Closes the store once all earlier writes are on disk or have failed. Do not write afterwards. */
  close(): Promise<void>
}

const VERSION = 1
/** The size limit of one batch. LevelDB copies a batch twice, and later writes wait for it. */
const BATCH_BYTES_MAX = 4 * 1024 * 1024

type QueuedWrite = { readonly batch: readonly Op[]; readonly durable: boolean; readonly done: Done<void> }

/**
 * A callback that sees each record while the store opens. If it returns true, it has taken the record and `recovered`
 * omits it, so the record is not in memory twice.
 */
export type Reader = (key: string, value: Uint8Array) => boolean

export async function openStore(folder: string, takes?: Reader): Promise<Outcome<LevelStore>> {
  const opened = await openDatabase<string>(folder, {
    keyEncoding: 'utf8',
    versionKey: key('meta', 'format'),
    version: VERSION,
  })
  if (!opened.ok) return opened
  const pairs: (readonly [string, Uint8Array])[] = []
  try {
    for await (const pair of opened.value.entries()) if (takes?.(...pair) !== true) pairs.push(pair)
  } catch (error) {
    await opened.value.close()
    return failed(failureOf(error))
  }
  return ok(storeOn(opened.value, pairs))
}

function storeOn(database: Database<string>, pairs: readonly (readonly [string, Uint8Array])[]): LevelStore {
  const seal = new Seal(pairs)
  let waiting: QueuedWrite[] = []
  let flushing: Promise<void> | undefined
  let closed = false

  const fail = (batches: readonly QueuedWrite[], failure: Failure): void => {
    for (const { done } of batches) done(failed(failure))
  }
  const flush = async (): Promise<void> => {
    // Writes of the same turn of the event loop go into one batch.
    await Promise.resolve()
    while (waiting.length > 0) {
      const merged = waiting.splice(0, countThatFits(waiting))
      try {
        const { ops, isSealed, written } = seal.cover(merged.flatMap(({ batch }) => batch))
        await database.batch(
          await toChanges(database, ops),
          isSealed || merged.some(({ durable }) => durable),
        )
        written()
      } catch (error) {
        if (error instanceof assert.AssertionError) throw error
        const behind = waiting
        waiting = []
        fail([...merged, ...behind], failureOf(error))
        continue
      }
      for (const { done } of merged) done(ok(undefined))
    }
    flushing = undefined
  }

  return {
    damage: seal.damage,
    recovered: (prefix) => pairsUnder(seal.pairs, prefix),
    write(batch, durable, done) {
      assert(!closed, 'a write after close')
      waiting.push({ batch, durable, done })
      flushing ??= flush().catch(endProcess)
    },
    async close() {
      closed = true
      await flushing
      await database.close()
    },
  }
}

/**
 * Rethrows a bug in a flush as an uncaught exception, which ends the process. The store can write nothing after such a
 * bug, and a rejection would only be logged.
 */
function endProcess(error: unknown): void {
  setImmediate(() => {
    throw error
  })
}

/** Returns how many waiting writes fit into one batch, and at least 1. */
function countThatFits(waiting: readonly QueuedWrite[]): number {
  let bytes = 0
  const over = waiting.findIndex(({ batch }) => {
    for (const op of batch) bytes += op.kind === 'put' ? op.key.length + op.value.length : 64
    return bytes > BATCH_BYTES_MAX
  })
  return over === -1 ? waiting.length : Math.max(1, over)
}

/**
 * Converts the store's operations to LevelDB changes. LevelDB cannot clear a range within a batch, so a `clear` becomes
 * deletions of the keys that exist by then.
 */
async function toChanges(database: Database<string>, ops: readonly Op[]): Promise<Change<string>[]> {
  const changes = new Map<string, Change<string>>()
  for (const op of ops) {
    if (op.kind === 'put') changes.set(op.key, { type: 'put', key: op.key, value: op.value })
    else if (op.kind === 'del') changes.set(op.key, { type: 'del', key: op.key })
    else {
      const inRange = [...changes.keys()].filter((key) => key >= op.gte && key < op.lt)
      for (const key of [...inRange, ...(await database.keys(op))]) changes.set(key, { type: 'del', key })
    }
  }
  return [...changes.values()]
}
