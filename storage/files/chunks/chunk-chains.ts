/**
 * Reads and makes the records of chunks that are not whole frames (segment-frame.ts). A patch names its base by id, and
 * the base may itself be a patch. The chain ends at a frame, or at a reference into a held file:
 *
 *   patch ─▶ patch ─▶ frame          a later point, on the chunks of earlier ones
 *   patch ─▶ reference               an earlier point, on a base that has been merged forward
 *
 * Invariants: a chunk counts as stored only while its whole chain is. There is no cycle: a new chunk has no patch on it
 * yet, garbage collection gives a patch only a base from its own chain, and a merge gives a patch only a reference as
 * its base.
 */
import { giveBack, lendOwn } from '../../../protocols/buffers.ts'
import { noteBulk } from '../../../protocols/engine-flags.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import type { ChunksInUse } from '../../images/chunks-in-use.ts'
import type { FrameForm, NewBase, StoredPatch } from '../../images/chunk-store.ts'
import type { PatchBase } from '../../images/patch.ts'
import type { HeldFiles } from '../in-place/held-files.ts'
import { inWorker } from '../workers/pack-pool.ts'
import { baseOf, fileOf, isSamePlace, type Link, type ChunkLocation } from './segment-frame.ts'
import type { Segments } from './segments.ts'

/**
 * The limit on following a chain of patches from a chunk to its bases, which only a damaged index reaches. A real chain
 * has one link for each recovery point in which its chunk has changed, a few hundred at most.
 */
const LINKS_MAX = 8_192
/**
 * The most patches (differences from an earlier chunk) that may be stacked to store a new chunk. Reading the chunk
 * takes a look-up and a small read for each patch.
 */
const PATCHES_MAX = 64
/**
 * A compressed chunk below this size is stored whole, because a patch against an earlier chunk would save too little to
 * justify reading its base.
 */
const FRAME_BYTES_MIN = 8 * 1024

export type Entry = readonly [ChunkId, ChunkLocation]
export type NewRecord = { readonly frame: Uint8Array; readonly chunkBytes: number; readonly link?: Link }

type Ports = {
  readonly segments: Pick<Segments, 'frameBytes' | 'read'>
  readonly files: Pick<HeldFiles, 'has' | 'readFrame'>
  readonly inUse: Pick<ChunksInUse, 'markUsed'>
  readonly places: (ids: readonly ChunkId[]) => Promise<(ChunkLocation | undefined)[]>
  readonly placeOf: (id: ChunkId) => Promise<ChunkLocation | undefined>
}

/**
 * A chunk's chain (a whole chunk and the patches on top of it), as read from disk. `frames` is as in
 * storage/images/patch.ts, with each frame in its own buffer. It is `undefined` if any frame is damaged on disk.
 */
type Chain = { readonly entries: readonly Entry[]; readonly frames: Uint8Array[] | undefined }

export class ChunkChains {
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /**
   * Returns whether each chunk is stored with its whole chain, which is every base chunk that its patches need. Also
   * marks the chains as used, which protects them from garbage collection.
   */
  async areWhole(ids: readonly ChunkId[], isLastTry = false): Promise<boolean[]> {
    const { inUse, places } = this.#ports
    const whole = ids.map(() => false)
    const broken: number[] = []
    let open = ids.map((id, at) => ({ id, at }))
    for (let depth = 0; open.length > 0 && depth < LINKS_MAX; depth++) {
      for (const { id } of open) inUse.markUsed(id)
      const found = await places(open.map(({ id }) => id))
      open = open.flatMap(({ at }, each) => {
        const id = baseOf(found[each])
        whole[at] = id === undefined && this.#isRoot(found[each])
        if (depth > 0 && found[each] === undefined) broken.push(at)
        return id === undefined ? [] : { id, at }
      })
    }
    if (isLastTry || broken.length === 0) return whole
    // Chunks with a broken chain of patches are checked once more, because garbage collection may just have given a
    // patch another base chunk and removed the old base chunk.
    const again = await this.areWhole(
      broken.map((at) => ids[at] as ChunkId),
      true,
    )
    for (const [each, at] of broken.entries()) whole[at] = again[each] === true
    return whole
  }

  /**
   * Returns the index entries from the chunk to the end of its chain of patches. Returns `undefined` if the chain is
   * broken or, by default, ends in an absent file.
   */
  async entriesOf(id: ChunkId, files: 'present' | 'also absent' = 'present'): Promise<Entry[] | undefined> {
    const entries: Entry[] = []
    for (let next: ChunkId | undefined = id; next !== undefined && entries.length < LINKS_MAX;) {
      const place = await this.#ports.placeOf(next)
      if (place === undefined) return undefined
      entries.push([next, place])
      next = baseOf(place)
    }
    return files === 'also absent' || this.#isRoot(entries.at(-1)?.[1]) ? entries : undefined
  }

  #isRoot(place: ChunkLocation | undefined): boolean {
    const file = fileOf(place)
    return (
      place !== undefined &&
      baseOf(place) === undefined &&
      (file === undefined || this.#ports.files.has(file))
    )
  }

  /**
   * Returns the verified whole frame of a chunk, or `undefined` if some part of the chain of patches and base data from
   * which it is rebuilt has changed on disk.
   * @param form With `none` the chunk is only verified, and the returned frame is empty.
   */
  async read(
    id: ChunkId,
    form: FrameForm | 'none' = 'compressed',
  ): Promise<Uint8Array | 'missing' | undefined> {
    const chain = await this.#chainOf(id)
    if (chain === undefined) return 'missing'
    const { frames } = chain
    const [frame] = frames ? await inWorker('rebuild', { id, chain: frames, form }, buffersOf(frames)) : []
    return frame && lendOwn(frame)
  }

  /** Returns the verified content of a chunk, or `undefined` if the chunk is missing or damaged. */
  async contentOf(id: ChunkId): Promise<Uint8Array | undefined> {
    const chain = (await this.#chainOf(id))?.frames
    const content = chain && (await inWorker('content', { id, chain }, buffersOf(chain)))
    return content?.length ? content : undefined
  }

  /**
   * Prepares the chunk `like` as the base for a new chunk's patch, or returns `undefined` if it is unsuitable.
   * `bytesMax` in the result keeps the new patch and all patches that it builds on together smaller than the whole
   * chunk.
   */
  async baseOf(like: ChunkId): Promise<NewBase | undefined> {
    if (!(await this.areWhole([like]))[0]) return undefined
    const { entries = [], frames } = (await this.#chainOf(like)) ?? {}
    const own = entries[0]?.[1]
    const root = entries.at(-1)?.[1]
    if (frames === undefined || own === undefined || entries.length > PATCHES_MAX) return undefined
    const wholeBytes = this.#ports.segments.frameBytes(own)
    const bytesMax = frames.slice(1).reduce((rest, { length }) => rest - length, wholeBytes)
    const id = fileOf(root) === undefined ? undefined : like
    return wholeBytes < FRAME_BYTES_MIN
      ? undefined
      : { chain: frames, id, bytesMax, link: { base: like, wholeBytes } }
  }

  /**
   * Returns the record for a chunk that the store lacks: a patch on the chunk `like` if that is small enough, otherwise
   * the whole frame.
   */
  async recordOfNew(whole: NewRecord, like: ChunkId): Promise<NewRecord> {
    const base = whole.frame.length < FRAME_BYTES_MIN ? undefined : await this.baseOf(like)
    return base
      ? patched(whole, like, { chain: base.chain, id: base.id }, Math.min(base.bytesMax, whole.frame.length))
      : whole
  }

  /**
   * Joins the patches (stored differences between chunks) between the chunk `id` and a `base` further down its chain
   * into one patch, without rebuilding either chunk.
   */
  async patchSince(id: ChunkId, base: ChunkId): Promise<StoredPatch | undefined> {
    const entries = (await this.entriesOf(id)) ?? []
    const patches = entries.slice(
      0,
      Math.max(
        0,
        entries.findIndex(([each]) => each === base),
      ),
    )
    const read = await Promise.all(patches.toReversed().map((each) => this.#frameOf(each)))
    const own = patches[0]?.[1]
    const frames = read.filter((frame) => frame !== undefined)
    if (own === undefined || frames.length < read.length) return undefined
    const frame =
      frames.length === 1
        ? (frames[0] as Uint8Array)
        : await inWorker('join', { patches: frames, chunkBytes: own.chunkBytes })
    return frame.length === 0 ? undefined : { frame, wholeBytes: this.#ports.segments.frameBytes(own) }
  }

  /**
   * Returns a new record for a stored chunk: a patch on `base` if that takes at most `share` of the whole frame's size,
   * otherwise the whole frame.
   */
  async recordOn([id, { chunkBytes }]: Entry, base: ChunkId, share: number): Promise<NewRecord | undefined> {
    const frame = await this.read(id)
    if (!(frame instanceof Uint8Array)) return undefined
    const frames = (await this.#chainOf(base))?.frames
    return frames
      ? patched({ frame, chunkBytes }, base, { chain: frames, id: base }, frame.length * share)
      : { frame, chunkBytes }
  }

  /**
   * Reads a chunk's chain of patches, and retries until the index entries are the same before and after the read. That
   * is safe because a merge changes a chunk's record before it overwrites the chunk's bytes.
   */
  async #chainOf(id: ChunkId): Promise<Chain | undefined> {
    for (let entries = await this.entriesOf(id); ;) {
      const frames = entries && (await Promise.allSettled(entries.map((each) => this.#frameOf(each))))
      const now = await this.entriesOf(id)
      if (now === undefined) return undefined
      if (frames === undefined || now.some(([, place], at) => !isSamePlace(entries?.[at]?.[1], place))) {
        entries = now
        continue
      }
      const read = frames.map((each) => (each.status === 'fulfilled' ? each.value : thrown(each.reason)))
      return {
        entries: now,
        frames: read.every((each) => each !== undefined) ? read.toReversed() : undefined,
      }
    }
  }

  async #frameOf([id, place]: Entry): Promise<Uint8Array | undefined> {
    const { link } = place
    noteBulk(place.chunkBytes)
    if (link !== undefined && 'file' in link)
      return this.#ports.files.readFrame(link.file, link.position, place.chunkBytes)
    const borrowed = await this.#ports.segments.read(id, place)
    if (borrowed === undefined) return undefined
    const frame = new Uint8Array(borrowed)
    giveBack(borrowed)
    return frame
  }
}

/**
 * Returns `whole` as a patch on `base`, or unchanged if the patch would exceed `bytesMax`. `content` is the content of
 * `base`. Its buffers are transferred to a worker, and cannot be used afterwards.
 */
async function patched(
  whole: NewRecord,
  base: ChunkId,
  content: PatchBase,
  bytesMax: number,
): Promise<NewRecord> {
  const frames = [...content.chain, new Uint8Array(whole.frame)]
  const frame = await inWorker(
    'patchOn',
    { base: content, frame: frames.at(-1) as Uint8Array },
    buffersOf(frames),
  )
  if (frame.length === 0 || frame.length > bytesMax) return whole
  return { frame, chunkBytes: whole.chunkBytes, link: { base, wholeBytes: whole.frame.length } }
}

const buffersOf = (frames: readonly Uint8Array[]): ArrayBuffer[] =>
  frames.map(({ buffer }) => buffer as ArrayBuffer)

function thrown(error: unknown): never {
  throw error
}
