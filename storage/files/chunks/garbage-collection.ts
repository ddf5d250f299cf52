/**
 * Garbage collection by segments (the cleaner of a log-structured file system: Rosenblum and Ousterhout, SOSP '91).
 *
 *   mark ─▶ checkpoint ─▶ keep the bases of patches ─▶ empty orphans (../in-place/held-files.ts) ─▶ count what each segment keeps
 *     ─▶ for each victim: copy ─▶ checkpoint ─▶ forget ─▶ unlink
 *
 * A victim is a segment that is no longer written and of which less than a given share is in use. Segments without any
 * used chunk go first, so that a full disk gets space before copies need some. Used chunks are appended like new ones.
 *
 * Invariants:
 * - The index names the copy of a frame, and the copy is on disk, before the original is unlinked. So a crash leaves
 *   both or the copy. If a failed sync loses copies, the index still names the originals, which are copied again.
 *   Forgotten chunks are removed from the index, synced, before the file is unlinked: the index names no missing file.
 * - The chunks of a victim are taken from the index, not from the file, so a header that changed on disk hides no
 *   chunk.
 * - Chunks that are used while the collection runs are kept (storage/images/chunks-in-use.ts). The decision to forget
 *   chunks and the list on which other callers wait (`forgetting`) are made in one turn of the event loop, so no caller
 *   is told that the store has a chunk that is then removed.
 *
 * Bounds: VICTIM_CHUNKS_MAX chunk locations in memory, one frame at a time, `bytesPerSecondMax` copied. The index is
 * read once to count, once for patches, and once for each VICTIM_CHUNKS_MAX chunks of victims and orphans.
 */
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { CHUNK_BYTES } from '../../../protocols/limits.ts'
import { ok, type Outcome } from '../../../protocols/outcome.ts'
import { DEFAULT_POOL } from '../../../protocols/pools.ts'
import type { ChunkNames } from '../../images/chunk-names.ts'
import type { Collected, Collection, PoolShare } from '../../images/chunk-store.ts'
import type { ChunksInUse, Hold } from '../../images/chunks-in-use.ts'
import type { Extent } from '../../images/image-reader.ts'
import type { ChunkChains, Entry, NewRecord } from './chunk-chains.ts'
import type { ChunkDamage } from './chunk-damage.ts'
import type { ChunkIndex } from './chunk-index.ts'
import { limitRate } from '../system/background-rate.ts'
import { type HeldFiles, type Orphan, punchAround, punchChunks } from '../in-place/held-files.ts'
import {
  baseOf,
  fileOf,
  HEADER_BYTES,
  isSamePlace,
  LINK_BYTES,
  type ChunkLocation,
  positionOf,
} from './segment-frame.ts'
import type { Segments } from './segments.ts'

/** The parts of the chunk store that garbage collection and merges use. */
export type CollectionPorts = {
  readonly segments: Omit<Segments, 'append' | 'close' | 'sync'>
  readonly index: Pick<ChunkIndex, 'mayHave' | 'page' | 'places'>
  readonly inUse: ChunksInUse
  readonly chains: ChunkChains
  readonly files: HeldFiles
  readonly damage: Pick<ChunkDamage, 'forgetUnused' | 'noteBadPlace' | 'noteBadRecord' | 'remainsIds'>
  readonly checkpoint: () => Promise<void>
  /**
   * Makes a checkpoint, which syncs new records and adds them to the index. It also fails if the disk has lost records
   * since `hold` was taken.
   */
  readonly sync: (hold: Hold) => Promise<void>
  readonly places: (ids: readonly ChunkId[]) => Promise<(ChunkLocation | undefined)[]>
  readonly placeOf: (id: ChunkId) => Promise<ChunkLocation | undefined>
  /**
   * Replaces a chunk's record with the record that `decide` returns, given the current location. Other callers that
   * look up or write the chunk wait meanwhile.
   */
  readonly replace: (
    id: ChunkId,
    decide: (place: ChunkLocation | undefined) => NewRecord | undefined,
  ) => Promise<void>
  /** Removes each chunk from the index unless its record has changed, and syncs the index. A look-up of such a chunk waits until then. */
  readonly forget: (entries: readonly Entry[]) => Promise<void>
  readonly isStopped: () => boolean
}

const PAGE = 1_024
/**
 * The most chunk locations of victims (the segment files that are to be cleaned) that are held in memory: 10 MiB, or
 * about 25 segments.
 */
const VICTIM_CHUNKS_MAX = 64 * 1024
/**
 * The number of chunks removed from the index in one synced batch: 150 KiB of LevelDB's log. A lookup that comes
 * meanwhile waits until the batch is written.
 */
const FORGET_MAX = 4_096
/** The number of chunks (16 MiB) that are copied out of a deleted disk's file before their space in that file is freed. */
const EVACUATED_MAX = 64
/**
 * A patch stores a chunk as its differences from a base chunk. If only patches need that base, a patch may take at most
 * this share of its chunk's whole frame. Otherwise the chunk is stored whole, so such bases add at most this share.
 */
const UNUSED_BASE_SHARE = 0.25

/**
 * Runs one garbage collection. If `mark` fails, its failure is returned.
 *
 * @throws GodwitError CANCELLED when it is cancelled or the store is closed, DISK_FULL, IO
 */
export async function collect(given: CollectionPorts, collection: Collection): Promise<Outcome<Collected>> {
  // This flag stops a garbage collection that was abandoned because its storage pool hung. That collection must not
  // continue with an outdated set of marked chunks when the pool returns.
  let isOver = false
  const store: CollectionPorts = {
    ...given,
    isStopped: () => isOver || given.isStopped() || collection.isCancelled?.() === true,
  }
  const { segments, inUse } = store
  inUse.startCollection()
  const hold = inUse.hold()
  try {
    const marked = await new Promise<Outcome<ChunkNames>>((done) => collection.mark(done))
    if (!marked.ok) return marked
    const sweep = new Sweep(
      store,
      marked.value,
      limitRate(collection.bytesPerSecondMax, () => store.isStopped()),
    )
    // Orphans (files of deleted disks) are listed before the checkpoint, so that the index has all references to them.
    const orphans = await store.files.orphans()
    await store.checkpoint()
    const isDry = collection.dryRun === true
    if (!isDry) await store.damage.forgetUnused(marked.value)
    await keepBases(store, marked.value, isDry ? undefined : (...chain) => sweep.rebase(...chain))
    if (isDry) return ok(await sweep.garbage(orphans))
    // Garbage collection must stop if the new record of a patch that was moved onto another base chunk was lost,
    // because that patch then needs its old base chunks again.
    if (store.index.mayHave('linked')) await store.sync(hold)
    for (const orphan of orphans)
      await store.files
        .mountOf(orphan)
        .guard(() => sweep.empty(orphan, collection.renew === true))
        .catch(unlessDiskFull)
    await sweep.countFreed(orphans)
    const victims = await sweep.victims(collection)
    // If the last segment is to be cleaned, it must be closed to new writes, and the frames that it got since the
    // checkpoint must be in the index.
    if (victims.some(({ segment }) => segment === Math.max(...segments.sizes().keys()))) {
      await segments.seal()
      await store.checkpoint()
    }
    return ok(await sweep.run(victims))
  } finally {
    isOver = true
    hold.release()
    inUse.endCollection()
  }
}

/**
 * Adds to `marked` the chunks that hold the readable bytes of damaged chunks, and the bases of patches in use.
 *
 * @param rebase A function that moves a patch onto a base further down its chain, skipping patches that nothing else
 * needs.
 */
export async function keepBases(
  store: CollectionPorts,
  marked: ChunkNames,
  rebase?: (patch: Entry, base: ChunkId, isBaseUsed: boolean) => Promise<void>,
): Promise<void> {
  for (const id of store.damage.remainsIds()) marked.add(id)
  if (!store.index.mayHave('linked')) return
  const isUsed = (id: ChunkId): boolean => marked.has(id) || store.inUse.isInUse(id)
  for await (const [id, place] of entriesIn(store)) {
    const base = baseOf(place)
    if (base === undefined || !isUsed(id) || marked.has(base)) continue
    let [own, ...below] = (await store.chains.entriesOf(id, 'also absent')) ?? []
    const [kept] = below.find(([each]) => isUsed(each)) ?? below.at(-1) ?? []
    if (rebase !== undefined && own !== undefined && kept !== undefined && kept !== base) {
      await rebase(own, kept, isUsed(kept))
      ;[own, ...below] = (await store.chains.entriesOf(id, 'also absent')) ?? []
    }
    for (const [each] of below) marked.add(each)
  }
}

export async function* entriesIn({ index, isStopped }: CollectionPorts): AsyncGenerator<Entry> {
  let past: ChunkId | '' = ''
  for (;;) {
    const page: Entry[] = await index.page(past, PAGE)
    yield* page
    if (isStopped()) throw cancelled()
    if (page.length < PAGE) return
    past = page.at(-1)?.[0] ?? ''
  }
}

const cancelled = (): GodwitError => new GodwitError({ code: 'CANCELLED', what: 'the collection of garbage' })

/** Rethrows every error except a full disk, because the later steps of the collection may free space. */
function unlessDiskFull(error: unknown): void {
  if (failureOf(error).code !== 'DISK_FULL') throw error
}

type Victim = { readonly segment: number; readonly keptBytes: number; readonly chunks: number }

class Sweep {
  readonly #store: CollectionPorts
  readonly #marked: ChunkNames
  readonly #limitRate: (bytes: number) => Promise<void>
  #chunks = 0
  #copiedBytes = 0
  #removedBytes = 0

  constructor(store: CollectionPorts, marked: ChunkNames, paced: (bytes: number) => Promise<void>) {
    this.#store = store
    this.#marked = marked
    this.#limitRate = paced
  }

  /** Counts the unused chunks, and the size of their frames. */
  async garbage(orphans: readonly Orphan[]): Promise<Collected> {
    const { files, segments } = this.#store
    const pools: Record<string, PoolShare> = {}
    const add = (pool = DEFAULT_POOL, bytes: number, unusedBytes: number): void => {
      const sum = pools[pool] ?? { bytes: 0, unusedBytes: 0 }
      pools[pool] = { bytes: sum.bytes + bytes, unusedBytes: sum.unusedBytes + unusedBytes }
    }
    const usedBytes = new Map<number | undefined, number>()
    let chunks = 0
    for await (const [id, place] of entriesIn(this.#store))
      if (this.#isUsed(id))
        usedBytes.set(fileOf(place), (usedBytes.get(fileOf(place)) ?? 0) + place.chunkBytes)
      else {
        chunks++
        add(segments.poolOf(place.segment), 0, HEADER_BYTES + place.frameBytes)
      }
    for (const [segment, bytes] of segments.sizes()) add(segments.poolOf(segment), bytes, 0)
    for (const { bytes, ...file } of orphans)
      add(files.mountOf(file).name, bytes, Math.max(0, bytes - (usedBytes.get(file.number) ?? 0)))
    return { chunks, bytes: Object.values(pools).reduce((sum, each) => sum + each.unusedBytes, 0), pools }
  }

  /**
   * Rewrites a patch (a chunk stored as its differences from another chunk) against `base`. If the disk is full, the
   * patch keeps its current chain of bases.
   */
  async rebase(patch: Entry, base: ChunkId, isBaseUsed: boolean): Promise<void> {
    const record = await this.#store.chains.recordOn(patch, base, isBaseUsed ? 1 : UNUSED_BASE_SHARE)
    if (record === undefined) return
    await this.#rewrite(patch, record).catch(unlessDiskFull)
  }

  /**
   * Frees the space of unused chunks in a deleted disk's file. If the file is an overlay, its used chunks are copied
   * out too, because an overlay keeps its base from being merged.
   */
  async empty(orphan: Orphan, renews: boolean): Promise<void> {
    const { files } = this.#store
    if (files.overlaysOn(orphan).length > 0 || !files.has(orphan.number)) return
    const isEvacuated = renews || orphan.under !== undefined || files.mountOf(orphan).isLeaving === true
    let isNeeded = false
    for (let from = 0; from < Infinity;) {
      const { entries, next } = await this.#entriesAt(orphan, from)
      const kept: Entry[] = []
      await this.#clear(entries, async (used) => void kept.push(...used))
      if (!isEvacuated)
        await punchAround(
          orphan,
          kept.map(([, place]) => extentOf(place)),
          from,
          next,
        )
      else
        for (let at = 0; at < kept.length; at += EVACUATED_MAX) {
          // Copying chunks out of a base file that no disk uses any more stops when the store runs out of space,
          // because the base may be on a larger disk.
          if (orphan.under === undefined && !(await this.#store.segments.hasRoom())) return
          const some = kept.slice(at, at + EVACUATED_MAX)
          await this.#clear(some, (used) => this.#copyAll(used, (each) => this.#evacuate(each)))
          await punchChunks(
            orphan,
            some.map(([, place]) => extentOf(place)),
          )
        }
      isNeeded ||= !isEvacuated && kept.length > 0
      from = next
    }
    if (isNeeded) return
    // The file is emptied before it is deleted, because the file system view of a confined QEMU keeps a deleted file
    // alive.
    if (isEvacuated) await punchAround(orphan, [], 0, Infinity)
    await files.remove(orphan)
  }

  async countFreed(before: readonly Orphan[]): Promise<void> {
    const after = new Map((await this.#store.files.orphans()).map(({ bytes, number }) => [number, bytes]))
    for (const { bytes, number } of before) this.#removedBytes += bytes - (after.get(number) ?? 0)
  }

  /**
   * Returns a batch of the file's chunks from the position `from` on, in ascending order. `next` is the position at
   * which the next batch begins.
   */
  async #entriesAt({ number }: Orphan, from: number): Promise<{ entries: Entry[]; next: number }> {
    const entries: Entry[] = []
    let next = Infinity
    for await (const entry of entriesIn(this.#store)) {
      const position = positionOf(entry[1])
      if (fileOf(entry[1]) !== number || position < from) continue
      if (position < from + VICTIM_CHUNKS_MAX * CHUNK_BYTES) entries.push(entry)
      else next = Math.min(next, position)
    }
    return { entries: entries.toSorted(([, a], [, b]) => positionOf(a) - positionOf(b)), next }
  }

  async #evacuate(entry: Entry): Promise<void> {
    const [id, { chunkBytes }] = entry
    const frame = await this.#store.chains.read(id)
    // A missing chunk here means that its pool has become unavailable, which is not damage.
    if (frame === 'missing') throw cancelled()
    if (frame === undefined) await this.#store.damage.noteBadRecord(...entry)
    else await this.#rewrite(entry, { frame, chunkBytes })
  }

  /** Returns the segments to clean, starting with the segment that has the fewest bytes in use. */
  async victims({ liveMax, renew = false }: Collection): Promise<Victim[]> {
    const kept = new Map<number, { keptBytes: number; chunks: number }>()
    const unusedPatches: Entry[] = []
    for await (const entry of entriesIn(this.#store)) {
      const [id, { segment, frameBytes }] = entry
      // Unused patches are removed before the base chunks that they apply to, so that a patch without its base always
      // means damage.
      if (baseOf(entry[1]) !== undefined && !this.#isUsed(id) && unusedPatches.push(entry) === FORGET_MAX)
        await this.#clear(unusedPatches.splice(0), async () => {})
      const count = kept.get(segment) ?? { keptBytes: 0, chunks: 0 }
      count.chunks++
      if (this.#isUsed(id)) count.keptBytes += HEADER_BYTES + frameBytes
      kept.set(segment, count)
    }
    await this.#clear(unusedPatches, async () => {})
    return [...this.#store.segments.sizes()]
      .filter(([, bytes]) => bytes > 0)
      .map(([segment, bytes]) => ({ segment, bytes, ...(kept.get(segment) ?? { keptBytes: 0, chunks: 0 }) }))
      .filter(
        ({ segment, bytes, keptBytes }) =>
          keptBytes < liveMax * bytes ||
          this.#store.segments.isMisplaced(segment) ||
          (renew && this.#store.segments.isOutdated(segment)),
      )
      .toSorted((a, b) => a.keptBytes - b.keptBytes)
  }

  async run(victims: readonly Victim[]): Promise<Collected> {
    const rest = [...victims]
    while (rest.length > 0) {
      let chunks = 0
      const over = rest.findIndex((victim) => (chunks += victim.chunks) > VICTIM_CHUNKS_MAX)
      const some = rest.splice(0, over === -1 ? rest.length : Math.max(1, over))
      const framesOf = new Map<number, Entry[]>(some.map(({ segment }) => [segment, []]))
      for await (const each of entriesIn(this.#store)) framesOf.get(each[1].segment)?.push(each)
      for (const [segment, frames] of framesOf) {
        const ascending = frames.toSorted(([, a], [, b]) => a.offset - b.offset)
        await this.#clear(ascending, (used) => this.#copyAll(used, (each) => this.#copy(each)))
        this.#removedBytes += this.#store.segments.sizes().get(segment) ?? 0
        await this.#store.segments.remove(segment)
      }
    }
    return { chunks: this.#chunks, bytes: Math.max(0, this.#removedBytes - this.#copiedBytes) }
  }

  /** Passes the used chunks to `save`, and forgets the others. */
  async #clear(entries: readonly Entry[], save: (used: readonly Entry[]) => Promise<void>): Promise<void> {
    let rest = entries
    while (rest.length > 0) {
      if (this.#store.isStopped()) throw cancelled()
      const some = rest.slice(0, FORGET_MAX)
      const used = new Set(some.filter(([id]) => this.#isUsed(id)))
      if (used.size === 0) {
        await this.#store.forget(some)
        this.#chunks += some.length
        rest = rest.slice(some.length)
        continue
      }
      await save([...used])
      // More chunks may have come into use during `save`, so all remaining chunks are checked again.
      rest = rest.filter((each) => !used.has(each))
    }
  }

  /** Copies the chunks, and repeats that until the index names none of their old records. */
  async #copyAll(entries: readonly Entry[], copy: (entry: Entry) => Promise<void>): Promise<void> {
    for (let rest = entries; rest.length > 0;) {
      for (const each of rest) {
        if (this.#store.isStopped()) throw cancelled()
        await copy(each)
      }
      await this.#store.checkpoint()
      const places = await this.#store.index.places(rest.map(([id]) => id))
      rest = rest.filter(([, place], at) => isSamePlace(places[at], place))
    }
  }

  async #copy(entry: Entry): Promise<void> {
    const [id, place] = entry
    const { chunkBytes, link } = place
    // A chunk that is stored as a reference into a disk's file has no frame to read, because the index holds the whole
    // reference.
    const frame = fileOf(place) === undefined ? await this.#store.segments.read(id, place) : new Uint8Array(0)
    // A frame that changed on disk is as good as missing: its chunk can be fetched again.
    if (frame === undefined) await this.#store.damage.noteBadRecord(id, place)
    else await this.#rewrite(entry, { frame, chunkBytes, ...(link && { link }) })
  }

  /** Gives a chunk a new record, unless its record has changed meanwhile. */
  async #rewrite([id, place]: Entry, record: NewRecord): Promise<void> {
    await this.#store.replace(id, (now) => (isSamePlace(now, place) ? record : undefined))
    const bytes =
      this.#store.segments.recordBytes(record.frame) + (record.link === undefined ? 0 : LINK_BYTES)
    this.#copiedBytes += bytes
    await this.#limitRate(bytes)
  }

  #isUsed(id: ChunkId): boolean {
    return this.#marked.has(id) || this.#store.inUse.isInUse(id)
  }
}

const extentOf = (place: ChunkLocation): Extent => ({ start: positionOf(place), length: place.chunkBytes })
