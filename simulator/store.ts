/**
 * Simulates the store on virtual time. A crash is a power cut: synced batches survive, and so does a prefix of the
 * later batches, whose length the seed chooses.
 */
import { failed, ok, type Done } from '../protocols/outcome.ts'
import type { Failure } from '../protocols/errors.ts'
import { byKey, type Pair, pairsBetween, pairsUnder, withChanges } from '../storage/sorted-records.ts'
import { checkRecord, type CheckedRecord, Seal } from '../storage/seal.ts'
import type { Damage, Op, Store } from '../storage/store.ts'
import type { Random } from './random.ts'
import { sharedBytes } from './shared-values.ts'
import type { World } from './world.ts'

type Waiting = { readonly batch: readonly Op[]; readonly durable: boolean; readonly done: Done<void> }

/** The duration of an fsync on a small SSD or an SD card. */
const SYNC_MS = { min: 1, max: 6 }
/** The duration of a write that stays in the page cache. */
const CACHE_MS = 0.1
/** The most unsynced batches in the page cache. Beyond that, the kernel writes back the oldest batches. */
const UNSYNCED_MAX = 256

export class SimStore implements Store {
  /** While set, every write fails with DISK_FULL. */
  full = false
  /** While set, every write ends with this failure. */
  fail: Failure | undefined
  readonly #world: World
  readonly #name: string
  readonly #random: Random
  /**
   * `#found` holds the records at the start, most of which hosts share. `#synced` holds the changes that are certain to
   * survive a power cut.
   */
  readonly #found: readonly Pair[]
  readonly #synced = new Map<string, Uint8Array | undefined>()
  /** The store's write batches that are in progress or only in the page cache, in order. */
  #unsynced: (readonly Op[])[] = []
  #waiting: Waiting[] = []
  #busy = false
  #crashed = false
  readonly #seal: Seal

  constructor(world: World, name: string, found: Iterable<Pair> = []) {
    this.#world = world
    this.#name = name
    this.#random = world.random(`store ${name} ${world.nowMs}`)
    this.#found = [...found].sort(byKey)
    this.#seal = new Seal(this.#found, checked)
  }

  /** The failure with which a write would end now, if any. */
  get failure(): Failure | undefined {
    return this.fail ?? (this.full ? { code: 'DISK_FULL', path: this.#name } : undefined)
  }

  get damage(): readonly Damage[] {
    return this.#seal.damage
  }

  recovered(prefix: string): readonly (readonly [string, Uint8Array])[] {
    return pairsUnder(this.#seal.pairs, prefix)
  }

  write(batch: readonly Op[], durable: boolean, done: Done<void>): void {
    if (this.#crashed) return
    this.#waiting.push({ batch: batch.map(copy), durable, done })
    if (this.#busy) return
    this.#busy = true
    this.#world.after(0, () => this.#flush())
  }

  /** Simulates a power cut. Writes in progress and later writes get no answer. `reopen` returns the data that survives. */
  crash(): void {
    if (this.#crashed) return
    this.#crashed = true
    const kept = this.#random.below(this.#unsynced.length + 1)
    this.#world.record(`store ${this.#name} lost ${this.#unsynced.length - kept} of ${this.#unsynced.length}`)
    for (const batch of this.#unsynced.slice(0, kept)) this.#apply(batch)
    this.#unsynced = []
    this.#waiting = []
  }

  /** Returns the state that is certain to survive if the power fails at this moment. */
  whatACrashLeaves(): Pick<Store, 'recovered'> {
    const pairs = withChanges(this.#found, this.#synced)
    return { recovered: (prefix) => pairs.filter(([key]) => key.startsWith(prefix)) }
  }

  /** Returns the store as the host finds it at its next start. Nothing is lost unless `crash` was called. */
  reopen(): SimStore {
    for (const batch of this.#unsynced) this.#apply(batch)
    this.#crashed = true
    return new SimStore(this.#world, this.#name, withChanges(this.#found, this.#synced))
  }

  #flush(): void {
    if (this.#crashed) return
    const merged = this.#waiting
    this.#waiting = []
    const durable = merged.some((each) => each.durable)
    const { failure } = this
    if (failure === undefined) this.#unsynced.push(...merged.map(({ batch }) => this.#sealed(batch)))
    const ms = durable ? SYNC_MS.min + this.#random() * (SYNC_MS.max - SYNC_MS.min) : CACHE_MS
    this.#world.after(ms, () => this.#flushed(merged, durable, failure))
  }

  #sealed(batch: readonly Op[]): readonly Op[] {
    const { ops, written } = this.#seal.cover(batch)
    written()
    return ops.map((op) =>
      op.kind === 'put' ? { ...op, value: sharedBytes(this.#world, op.key, op.value) } : op,
    )
  }

  #flushed(merged: readonly Waiting[], durable: boolean, failure: Failure | undefined): void {
    if (this.#crashed) return
    if (failure === undefined && durable) {
      for (const batch of this.#unsynced) this.#apply(batch)
      this.#unsynced = []
    }
    for (const batch of this.#unsynced.splice(0, Math.max(0, this.#unsynced.length - UNSYNCED_MAX)))
      this.#apply(batch)
    // Batches that are queued behind a failed batch fail with it, as in storage/level/store.ts.
    const ended = failure === undefined ? merged : [...merged, ...this.#waiting.splice(0)]
    for (const { done } of ended) done(failure === undefined ? ok(undefined) : failed(failure))
    this.#busy = this.#waiting.length > 0
    if (this.#busy) this.#flush()
  }

  #apply(batch: readonly Op[]): void {
    const synced = this.#synced
    for (const op of batch) {
      if (op.kind === 'put') synced.set(op.key, op.value)
      else if (op.kind === 'del') synced.set(op.key, undefined)
      else {
        for (const key of synced.keys()) if (key >= op.gte && key < op.lt) synced.delete(key)
        for (const [key] of pairsBetween(this.#found, op.gte, op.lt)) synced.set(key, undefined)
      }
    }
  }
}

/**
 * A cache of checked records. Hosts share records (shared-values.ts), and each host checks all of its records when it
 * starts.
 */
const checks = new WeakMap<Uint8Array, CheckedRecord & { readonly at: string }>()
function checked(at: string, value: Uint8Array): CheckedRecord {
  const known = checks.get(value)
  if (known?.at === at) return known
  const made = { at, ...checkRecord(at, value) }
  checks.set(value, made)
  return made
}

/** Copies the value of a put, because the caller may reuse its buffer. */
const copy = (op: Op): Op => (op.kind === 'put' ? { ...op, value: new Uint8Array(op.value) } : op)
