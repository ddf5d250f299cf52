/** The history's records in memory. */
import { ok } from '../../../../protocols/outcome.ts'
import type { HistoryStore } from '../../../../storage/history-store.ts'

export function memoryStore(records = new Map<string, Uint8Array>()): HistoryStore & {
  readonly records: Map<string, Uint8Array>
  writtenBytes: number
} {
  return {
    records,
    writtenBytes: 0,
    keys: [...records.keys()].toSorted(),
    read: (keys, done) => setImmediate(() => done(ok(keys.map((key) => records.get(key))))),
    write(changes, done) {
      for (const { key, value } of changes) {
        this.writtenBytes += value?.length ?? 0
        if (value === undefined) records.delete(key)
        else records.set(key, value)
      }
      setImmediate(() => done(ok(undefined)))
    },
  }
}
