/**
 * Port: the ordered key-value store for everything that a peer must not forget: Raft logs, grants, promises, jobs. It
 * is small; images and journals are stored elsewhere. Every implementation passes test/contracts/store.ts.
 *
 * The peer's components read their records once, when they start. Afterwards a peer only writes.
 */
import type { Done } from '../protocols/outcome.ts'

export type Op =
  | { readonly kind: 'put'; readonly key: string; readonly value: Uint8Array }
  | { readonly kind: 'del'; readonly key: string }
  /** Deletes keys from `gte` up to but not including `lt`. */
  | { readonly kind: 'clear'; readonly gte: string; readonly lt: string }

/** A report of damaged records. `keys` is one key, or the prefix of several keys. */
export type Damage =
  /** The record changed on disk. */
  | { readonly kind: 'changed'; readonly keys: string }
  | { readonly kind: 'missing'; readonly keys: string; readonly count: number }
  /** The number of records is right, but they are not the ones that were written last. */
  | { readonly kind: 'outdated'; readonly keys: string }

export type Store = {
  /**
   * The damage that was found in the records that decide what this peer may do (seal.ts). If it is absent, there is no
   * damage. `recovered` omits records that changed on disk.
   */
  readonly damage?: readonly Damage[]
  /** Returns the records whose keys start with `prefix`, in key order, as they were when the store was opened. */
  recovered(prefix: string): readonly (readonly [key: string, value: Uint8Array])[]
  /**
   * Writes the batch atomically, and calls `done` when it is written, or has failed with DISK_FULL or IO. With
   * `durable` the batch is also synced, and several batches may share one fsync. Batches are applied in the order of
   * the calls.
   */
  write(batch: readonly Op[], durable: boolean, done: Done<void>): void
}
