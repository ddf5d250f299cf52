/**
 * Stores a host's history in LevelDB. A damaged folder is quarantined and the history starts again empty, so that the
 * damage does not keep the peer from starting.
 */
import { rename, rm } from 'node:fs/promises'
import { failureOf } from '../../protocols/errors.ts'
import { type Done, failed, ok, type Outcome } from '../../protocols/outcome.ts'
import type { HistoryStore } from '../history-store.ts'
import { openDatabase } from './database.ts'

export type LevelHistory = HistoryStore & {
  /** The reason why the host's previous load history was quarantined, if it was. */
  readonly damaged: string | undefined
  close(): Promise<void>
}

const VERSION_KEY = 'format'
const LAYOUT = { keyEncoding: 'utf8', versionKey: VERSION_KEY, version: 1 } as const

export async function openHistory(folder: string): Promise<Outcome<LevelHistory>> {
  let opened = await openDatabase<string>(folder, LAYOUT)
  let damaged: string | undefined
  if (!opened.ok && opened.failure.code === 'DATA_CORRUPT') {
    damaged = opened.failure.why
    const aside = `${folder}.damaged`
    try {
      await rm(aside, { recursive: true, force: true })
      await rename(folder, aside)
    } catch (error) {
      return failed(failureOf(error))
    }
    opened = await openDatabase<string>(folder, LAYOUT)
  }
  if (!opened.ok) return opened
  const database = opened.value
  const keys = await database.keys({ gte: '', lt: '\u{10ffff}' })
  let last: Promise<void> = Promise.resolve()
  const answer = <T>(result: Promise<T>, done: Done<T>): Promise<void> =>
    result.then(
      (value) => done(ok(value)),
      (error: unknown) => done(failed(failureOf(error))),
    )
  return ok({
    damaged,
    keys: keys.filter((key) => key !== VERSION_KEY),
    read: (wanted, done) => void answer(database.getMany(wanted), done),
    write(changes, done) {
      const batch = changes.map(({ key, value }) =>
        value === undefined ? ({ type: 'del', key } as const) : ({ type: 'put', key, value } as const),
      )
      last = last.then(() => answer(database.batch(batch, false), done))
    },
    async close() {
      await last
      await database.close()
    },
  })
}
