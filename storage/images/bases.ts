/**
 * Port: chunks in the base files under guests' disks. Such a file is an image that was written once and never changes,
 * so it holds its chunks whatever happens to the store's copies. Other peers must not rely on a base: it is deleted
 * with the last disk on it, and is not scrubbed.
 */
import type { ChunkId } from '../../protocols/ids.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import { all } from '../../protocols/tasks.ts'
import type { ChunkStore } from './chunk-store.ts'

export type Bases = {
  /**
   * Returns the size of each chunk that a base should hold according to its manifest, or 0 for other chunks, in the
   * order of `ids`.
   */
  find(ids: readonly ChunkId[], done: Done<number[]>): void
  /** Returns the chunk as a frame. Fails with CHUNK_MISSING if no base actually has that content. */
  read(id: ChunkId, done: Done<Uint8Array>): void
}

/** The number of chunks that are compressed to estimate the frame sizes of many chunks. */
const SAMPLE_MAX = 16

/**
 * Wraps a chunk store so that it also serves the chunks in bases, the backing files of disks. Use it only for serving:
 * a caller that keeps chunks needs them in the store itself.
 */
export function withBases(chunks: ChunkStore, bases: Bases): ChunkStore {
  return {
    ...methodsOf(chunks),
    has: (ids, done) =>
      chunks.has(ids, (held) => {
        if (!held.ok || !held.value.includes(false)) return done(held)
        const absent = ids.filter((_, at) => held.value[at] === false)
        bases.find(absent, (found) => {
          if (!found.ok) return done(held)
          let next = 0
          done(ok(held.value.map((has) => has || (found.value[next++] ?? 0) > 0)))
        })
      }),
    sizes: (ids, done) =>
      chunks.sizes(ids, (sizes) => {
        if (!sizes.ok || !sizes.value.includes(0)) return done(sizes)
        const absent = ids.filter((_, at) => sizes.value[at] === 0)
        estimateSizes(bases, absent, (weighed) => {
          if (!weighed.ok) return done(sizes)
          let next = 0
          done(ok(sizes.value.map((size) => (size > 0 ? size : (weighed.value[next++] ?? 0)))))
        })
      }),
    read: (id, done, form) =>
      chunks.read(
        id,
        (frame) => {
          if (frame.ok) return done(frame)
          const { code } = frame.failure
          if (code !== 'CHUNK_MISSING' && code !== 'CHUNK_CORRUPT') return done(frame)
          bases.read(id, (packed) => done(packed.ok ? packed : failed(frame.failure)))
        },
        form,
      ),
  }
}

/** Returns the store's methods as a plain object, because a spread would omit the methods of a class. */
const methodsOf = (chunks: ChunkStore): ChunkStore => ({
  has: (ids, done) => chunks.has(ids, done),
  sizes: (ids, done) => chunks.sizes(ids, done),
  read: (...chunk) => chunks.read(...chunk),
  write: (...chunk) => chunks.write(...chunk),
  put: (packed, done) => chunks.put(packed, done),
  sync: (done, hold) => chunks.sync(done, hold),
  hold: () => chunks.hold(),
  bytes: () => chunks.bytes(),
  collect: (collection, done) => chunks.collect(collection, done),
  scrub: (scrub, done) => chunks.scrub(scrub, done),
})

/** Estimates the frame sizes of chunks from a sample. */
function estimateSizes(bases: Bases, ids: readonly ChunkId[], done: Done<number[]>): void {
  bases.find(ids, (found) => {
    if (!found.ok) return done(found)
    const there = ids.flatMap((id, at) =>
      (found.value[at] ?? 0) > 0 ? [{ id, bytes: found.value[at] ?? 0 }] : [],
    )
    const sample = there.filter((_, at) => at % Math.ceil(there.length / SAMPLE_MAX) === 0)
    const sum = { content: 0, frames: 0 }
    const end = (): void => {
      const part = sum.content === 0 ? 0 : sum.frames / sum.content
      done(ok(found.value.map((bytes) => Math.ceil(bytes * part))))
    }
    const measure = ({ id, bytes }: (typeof sample)[number], next: () => void): void =>
      bases.read(id, (frame) => {
        if (frame.ok) sum.content += bytes
        if (frame.ok) sum.frames += frame.value.length
        next()
      })
    all(sample, measure, end)
  })
}
