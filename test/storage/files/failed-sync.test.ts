/**
 * A disk on which syncs fail now and then. Linux then marks the lost pages as clean, so the next sync succeeds without
 * writing them. Chunks that were reported as synced must survive a power cut all the same, also after a collection.
 */
import { readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { join } from 'node:path'
import test from 'ava'
import type { Done, Outcome } from '../../../protocols/outcome.ts'
import { ok } from '../../../protocols/outcome.ts'
import { random } from '../../../simulator/random.ts'
import { type FileChunkStore, openChunkStore } from '../../../storage/files/chunks/chunk-store.ts'
import { ChunkNames } from '../../../storage/images/chunk-names.ts'
import { chunk } from '../../contracts/chunk.ts'
import { folderOf } from '../folder.ts'

const CHUNKS = 40
const SEEDS = 8
const STEPS = 40
const chunks = Array.from({ length: CHUNKS }, (_, n) => chunk(n))
const asked = <T>(call: (done: Done<T>) => void): Promise<Outcome<T>> => new Promise((done) => call(done))

class Platter {
  /** Whether the next sync fails. */
  fails = (): boolean => false
  /** Of each file what a power cut leaves. */
  readonly #left = new Map<string, Buffer>()
  /** From where on a file was marked clean without being written. */
  readonly #clean = new Map<string, number>()

  datasync = async (file: FileHandle): Promise<void> => {
    const path = readlinkSync(`/proc/self/fd/${file.fd}`)
    const found = readFileSync(path)
    const clean = this.#clean.get(path) ?? Infinity
    if (found.length <= clean) this.#clean.delete(path)
    else found.fill(0, clean)
    if (this.fails()) {
      const before = this.#left.get(path)?.length ?? 0
      this.#clean.set(path, Math.min(clean, before))
      throw Object.assign(new Error('EIO: i/o error, fdatasync'), { code: 'EIO' })
    }
    this.#left.set(path, found)
  }

  /** Reduces every file to what was surely written. */
  cut(): void {
    for (const [path, bytes] of this.#left) {
      rmSync(path, { force: true })
      writeFileSync(path, bytes)
    }
  }
}

async function opened(folder: string, platter: Platter): Promise<FileChunkStore> {
  const { datasync } = platter
  const store = await openChunkStore(folder, { segmentBytesMax: 1_500, datasync })
  if (!store.ok) throw new Error(JSON.stringify(store.failure))
  return store.value
}

/** What is not there as it was written, of these. */
async function missing(store: FileChunkStore, wanted: Iterable<number>): Promise<number[]> {
  const lost: number[] = []
  for (const n of wanted) {
    const read = await asked<Uint8Array>((done) => store.read(chunks[n]?.id ?? '', done))
    if (!read.ok || Buffer.compare(read.value, chunks[n]?.frame ?? Buffer.alloc(0)) !== 0) lost.push(n)
  }
  return lost
}

const write = (store: FileChunkStore, n: number): Promise<Outcome<void>> =>
  asked((done) => store.write(chunks[n]?.id ?? '', chunks[n]?.frame ?? new Uint8Array(), 4_096, done))

test('synced chunks survive failed syncs and collections', async (t) => {
  let failures = 0
  for (let seed = 0; seed < SEEDS; seed++) {
    const dice = random(seed, 'failed syncs')
    const platter = new Platter()
    const folder = join(await folderOf(t), 'chunks')
    const store = await opened(folder, platter)
    platter.fails = () => dice.chance(0.25)
    const synced = new Set<number>()
    /** Two writers at the same time, each with its own hold. */
    const hands = [0, 1].map(() => ({ hold: store.hold(), wrote: new Set<number>() }))
    let collecting: Promise<unknown> = Promise.resolve()
    for (let step = 0; step < STEPS; step++) {
      const hand = dice.pick(hands) ?? hands[0]
      if (hand === undefined) return
      if (dice.chance(0.6)) {
        const ns = Array.from({ length: 4 }, () => dice.below(CHUNKS))
        const outcomes = await Promise.all(ns.map((n) => write(store, n)))
        for (const [at, n] of ns.entries()) if (outcomes[at]?.ok === true) hand.wrote.add(n)
      } else if (dice.chance(0.7)) {
        const outcome = await asked<void>((done) => store.sync(done, hand.hold))
        if (outcome.ok) for (const n of hand.wrote) synced.add(n)
        else failures++
        hand.hold.release()
        Object.assign(hand, { hold: store.hold(), wrote: new Set() })
      } else {
        const marked = new ChunkNames()
        for (const n of synced) marked.add(chunks[n]?.id ?? '')
        const collection = {
          mark: (done: Done<ChunkNames>) => done(ok(marked)),
          liveMax: 1,
          bytesPerSecondMax: 1e9,
        }
        await collecting
        // Others write and sync while it copies.
        collecting = asked((done) => store.collect(collection, done))
      }
    }
    await collecting
    t.deepEqual(await missing(store, synced), [], `seed ${seed}, the same life`)
    platter.fails = () => false
    await store.close()
    platter.cut()
    const next = await opened(folder, platter)
    t.deepEqual(await missing(next, synced), [], `seed ${seed}, after a power cut`)
    await next.close()
  }
  t.true(failures > SEEDS)
})

test('a failed sync is reported to every caller whose writes it lost', async (t) => {
  const platter = new Platter()
  const store = await opened(join(await folderOf(t), 'chunks'), platter)
  const one = store.hold()
  const other = store.hold()
  t.true((await write(store, 1)).ok)
  platter.fails = () => true
  t.like(await asked<void>((done) => store.sync(done, one)), { ok: false, failure: { code: 'IO' } })
  platter.fails = () => false
  t.deepEqual(await missing(store, [1]), [1])
  t.like(await asked<void>((done) => store.sync(done, other)), { ok: false, failure: { code: 'IO' } })
  t.true((await write(store, 1)).ok)
  t.true((await asked<void>((done) => store.sync(done, store.hold()))).ok)
  t.deepEqual(await missing(store, [1]), [])
  await store.close()
})

test('a collection keeps the originals of copies that a failed sync lost', async (t) => {
  const kept = Array.from({ length: 12 }, (_, n) => n)
  for (let moment = 2; moment < 24; moment += 2) {
    const platter = new Platter()
    const store = await opened(join(await folderOf(t), 'chunks'), platter)
    for (const n of kept) t.true((await write(store, n)).ok)
    t.true((await asked<void>((done) => store.sync(done))).ok)
    const marked = new ChunkNames()
    for (const n of kept) marked.add(chunks[n]?.id ?? '')
    let looks = 0
    let left = 1
    platter.fails = () => looks >= moment && left-- > 0
    let other: Promise<Outcome<void>> | undefined
    const collection = {
      mark: (done: Done<ChunkNames>) => done(ok(marked)),
      liveMax: 2,
      bytesPerSecondMax: 1e9,
      // Asked before each copy.
      isCancelled: () => {
        if (++looks === moment) other = asked<void>((done) => store.sync(done))
        return false
      },
    }
    await asked((done) => store.collect(collection, done))
    await other
    t.deepEqual(await missing(store, kept), [], `a sync fails at look ${moment}`)
    await store.close()
  }
})
