/**
 * Lists the chunks that the disk has damaged, and keeps the *remains* (the bytes that can still be read) of each. The
 * store forgets the record of such a chunk, so that it can be fetched again. A chunk stays listed in the index until it
 * is whole again, or no manifest names it:
 *
 *   a read fails its check ─▶ listed, its remains copied ─▶ the patches on it are rebuilt, or listed too
 *
 * The remains are stored as a chunk of their own, because a merge or garbage collection may overwrite the damaged
 * location.
 *
 * Invariant: content is stored under the id of a damaged chunk only if it matches that id.
 *
 * How other work treats damage:
 * - A read that fails with EIO, or ends short, is repeated in blocks of 4 KiB. The blocks count as damaged only if the file can
 *   still be synced, so a dead disk or server fails the operation and loses no record. After wrong bytes without an error all
 *   blocks count as lost. An export narrows that down if an image with a block list has the same chunk.
 * - A capture reads the damaged chunks of the earlier image from the disk, which mends those that only the store has lost. It
 *   takes an unreadable block that the guest has not written from the earlier image. If that lacks the block too, the chunk gets
 *   an id that no content has, and is listed.
 * - A merge saves the remains at an unreadable place before it writes there. A bad sector of the base stays until the guest
 *   overwrites it. One of the frozen overlay becomes zeros, or the older content if it had entries of a table. A shared base
 *   that cannot be copied is written from the store.
 * - The repair asks other peers for one damaged image after the other, for at most a minute between two steps of the scrub. It
 *   reads the damaged places again after each pass of the scrub.
 */
import { giveBack } from '../../../protocols/buffers.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { chunkIdOf, pack, unpack } from '../../images/chunk-content.ts'
import type { ChunkNames } from '../../images/chunk-names.ts'
import type { Packed } from '../../images/chunk-store.ts'
import { blockCount, BLOCK_BYTES, blocksIn } from '../../images/fingerprint.ts'
import { applyPatch } from '../../images/patch.ts'
import { isZeros } from '../../zeros.ts'
import type { ChunkIndex, Damage } from './chunk-index.ts'
import type { CollectionPorts } from './garbage-collection.ts'
import { baseOf, isSamePlace, type Link, type ChunkLocation } from './segment-frame.ts'

/** The most damaged chunks that are listed. A disk with more is beyond saving, and further chunks only count as missing. */
const LISTED_MAX = 16_384
/** The number of damaged chunks whose readable bytes are kept, which limits that data to 256 MiB. */
const REMAINS_MAX = 1_024
const PAGE = 1_024

/** The readable bytes of a damaged chunk. `lost` has the numbers of the 4 KiB blocks that are, or may be, wrong. */
export type Remains = { readonly content: Uint8Array; readonly lost: readonly number[] }

/** The operations that recover as much as possible from damaged chunks. */
export type Salvage = {
  /** Returns the chunks that are damaged and have not been repaired. */
  list(): Promise<ChunkId[]>
  /**
   * Returns the readable bytes of a chunk. An intact chunk has no lost blocks, and a missing chunk has only lost
   * blocks.
   */
  remainsOf(id: ChunkId, chunkBytes: number): Promise<Remains>
  /** Stores a chunk of a disk that may not have been read completely. With lost blocks the returned id is that of a damaged chunk. */
  putRemains(remains: Remains): Promise<ChunkId>
  /**
   * Offers the bytes that a disk has at the position of a damaged chunk. They repair the chunk if they match its id.
   *
   * @returns Whether the id came from `putRemains`, and the disk can now read the lost blocks.
   */
  offer(id: ChunkId, content: Uint8Array): Promise<boolean>
}

type Ports = Pick<
  CollectionPorts,
  'chains' | 'files' | 'inUse' | 'isStopped' | 'placeOf' | 'replace' | 'segments'
> & {
  readonly index: Pick<ChunkIndex, 'damage' | 'page'>
  readonly checkpoint: () => Promise<void>
  readonly saveDamage: ChunkIndex['saveDamage']
  /** Removes this record of the chunk from the index. */
  readonly drop: (id: ChunkId, place: ChunkLocation) => Promise<void>
  readonly put: (packed: Packed) => Promise<void>
}

export class ChunkDamage implements Salvage {
  readonly #store: Ports
  readonly #listed: Map<ChunkId, Damage>
  /**
   * Whether the index may have patches (differences from a base chunk) with a damaged base that have not been examined
   * yet.
   */
  #hasNews: boolean
  /** The damaged chunks whose bad record is being removed from the index. */
  readonly #dropping = new Set<ChunkId>()
  #examining: Promise<void> = Promise.resolve()

  constructor(store: Ports) {
    this.#store = store
    this.#listed = new Map(store.index.damage)
    this.#hasNews = this.#listed.size > 0
  }

  /**
   * Handles a record that has failed its check. Returns true if the chunk could be rebuilt and has a new record.
   * Otherwise lists the chunk as damaged.
   */
  async noteBadRecord(id: ChunkId, place: ChunkLocation): Promise<boolean> {
    const remains = await this.#fromRecord(id, place)
    if (remains.lost.length === 0) {
      const record = { frame: pack(remains.content), chunkBytes: place.chunkBytes }
      await this.#store.replace(id, (now) => (isSamePlace(now, place) ? record : undefined))
      return true
    }
    this.#dropping.add(id)
    try {
      await this.#add(id, remains, place)
      await this.#store.drop(id, place)
    } finally {
      this.#dropping.delete(id)
    }
    this.#hasNews = true
    return false
  }

  /**
   * Handles a patch whose base is damaged. Returns whether the patched chunk could be rebuilt, which is possible if the
   * patch replaces all bad blocks.
   */
  async noteBadBase(id: ChunkId, place: ChunkLocation): Promise<boolean> {
    if (this.#listed.has(id)) return false
    const remains = await this.#fromRecord(id, place)
    if (remains.lost.length === 0) await this.#put(remains.content)
    else await this.#add(id, remains)
    return remains.lost.length === 0
  }

  /**
   * Handles wrong bytes in a base file for a chunk that has no record and is not listed as damaged. Version 0.2.0
   * forgot the record of such a chunk without listing it.
   */
  async noteBadPlace(id: ChunkId, chunkBytes: number, link: Link): Promise<void> {
    if (this.#listed.has(id) || (await this.#store.placeOf(id)) !== undefined) return
    await this.noteBadRecord(id, { segment: 0, offset: 0, frameBytes: 0, chunkBytes, link })
  }

  async list(): Promise<ChunkId[]> {
    this.#examining = this.#examining.catch(() => {}).then(() => this.#examinePatches())
    await this.#examining
    // Chunks whose bad record is still being removed are skipped, because that record would make them look intact.
    const ids = [...this.#listed.keys()].filter((id) => !this.#dropping.has(id))
    const whole = await this.#store.chains.areWhole(ids)
    for (const [at, id] of ids.entries()) if (whole[at] === true) await this.#remove(id)
    return [...this.#listed.keys()]
  }

  get lastFoundMs(): number {
    return this.#listed.values().reduce((last, { foundMs }) => Math.max(last, foundMs), 0)
  }

  /**
   * Reads the damaged locations again: the fault may have been in a cable, or an operator may have put a good copy of
   * the file back.
   */
  async readAgain(): Promise<void> {
    for (const [id, { place }] of this.#listed) {
      if (place === undefined || this.#store.isStopped()) continue
      // Errors are ignored, because the chunk's file may have been deleted, or be in a pool that is unavailable.
      const remains = await this.#fromRecord(id, place).catch(() => undefined)
      if (remains?.lost.length === 0) await this.#put(remains.content)
    }
  }

  /** Forgets the damage of chunks that nothing needs. */
  async forgetUnused(marked: ChunkNames): Promise<void> {
    for (const id of this.#listed.keys())
      if (!marked.has(id) && !this.#store.inUse.isInUse(id)) await this.#remove(id)
  }

  /** Returns the ids of the chunks that hold the readable bytes of damaged chunks. No manifest names these chunks. */
  remainsIds(): ChunkId[] {
    return [...this.#listed.values()].flatMap(({ remains }) => remains ?? [])
  }

  async remainsOf(id: ChunkId, chunkBytes: number): Promise<Remains> {
    const { chains, placeOf } = this.#store
    const whole = await chains.contentOf(id)
    if (whole !== undefined) return { content: whole, lost: [] }
    const listed = this.#listed.get(id)
    if (listed !== undefined) {
      const content = listed.remains === undefined ? undefined : await chains.contentOf(listed.remains)
      return content === undefined ? allLost(chunkBytes) : { content, lost: listed.lost }
    }
    const place = await placeOf(id)
    return place === undefined ? allLost(chunkBytes) : this.#fromRecord(id, place)
  }

  async putRemains(remains: Remains): Promise<ChunkId> {
    if (remains.lost.length === 0) return this.#put(remains.content)
    // No content has this id, so the chunk is missing for every peer and every version.
    const id = chunkIdOf(Buffer.from(`unreadable ${chunkIdOf(remains.content)} ${remains.lost.join()}`))
    this.#store.inUse.markUsed(id)
    if (!this.#listed.has(id)) await this.#add(id, remains, undefined, true)
    return id
  }

  async offer(id: ChunkId, content: Uint8Array): Promise<boolean> {
    const offered = chunkIdOf(content)
    const listed = this.#listed.get(id)
    if (offered === id) await this.#put(content)
    return listed?.wasNeverRead === true && offered !== listed.remains
  }

  async #examinePatches(): Promise<void> {
    if (!this.#hasNews) return
    const { chains, checkpoint, index, isStopped } = this.#store
    this.#hasNews = false
    try {
      await checkpoint()
      for (let page = await index.page('', PAGE); page.length > 0 && !isStopped();) {
        const patches = page.filter(([, place]) => baseOf(place) !== undefined)
        const whole = await chains.areWhole(patches.map(([id]) => id))
        for (const [at, [id, place]] of patches.entries())
          if (whole[at] !== true && (await this.#restsOnDamage(place))) await this.noteBadBase(id, place)
        page = await index.page(page.at(-1)?.[0] ?? '', PAGE)
      }
    } catch (error) {
      this.#hasNews = true
      throw error
    }
  }

  /**
   * Returns whether damage has broken the chain of base chunks on which a patch builds. A chain that ends in a file of
   * an unavailable storage pool does not count as damaged.
   */
  async #restsOnDamage(place: ChunkLocation): Promise<boolean> {
    const base = baseOf(place)
    return base !== undefined && (await this.#store.chains.entriesOf(base, 'also absent')) === undefined
  }

  async #fromRecord(id: ChunkId, place: ChunkLocation): Promise<Remains> {
    const { content, lost } = await this.#readRecord(id, place)
    if (chunkIdOf(content) === id) return { content, lost: [] }
    // If the disk reported no error, any block may be wrong, so all blocks count as lost.
    return { content, lost: lost.length > 0 ? lost : allLost(content.length).lost }
  }

  async #readRecord(id: ChunkId, place: ChunkLocation): Promise<Remains> {
    const { files, segments } = this.#store
    const { chunkBytes, link } = place
    if (link !== undefined && 'file' in link) {
      const { content, unreadable } = await files.read(link.file, link.position, chunkBytes)
      return { content, lost: blocksIn(unreadable) }
    }
    const frame = await segments.read(id, place)
    if (frame === undefined) return allLost(chunkBytes)
    try {
      if (link === undefined) {
        const content = await unpack(id, frame, chunkBytes)
        return content === undefined ? allLost(chunkBytes) : { content, lost: [] }
      }
      const under = await this.remainsOf(link.base, chunkBytes)
      const content = Buffer.from(under.content)
      const lost = new Set(under.lost)
      applyPatch(frame, content, (at) => lost.delete(at / BLOCK_BYTES))
      return { content, lost: [...lost] }
    } finally {
      giveBack(frame)
    }
  }

  async #add(
    id: ChunkId,
    { content, lost }: Remains,
    place?: ChunkLocation,
    wasNeverRead = false,
  ): Promise<void> {
    this.#store.inUse.markUsed(id)
    if (this.#listed.size >= LISTED_MAX) return
    const isKept = this.#listed.size < REMAINS_MAX && (wasNeverRead || !isZeros(content))
    // On a full disk the chunk is listed as damaged without a copy of its readable bytes.
    const remains = isKept ? await this.#put(content).catch(() => undefined) : undefined
    const damage = { lost, place, remains, wasNeverRead, foundMs: Date.now() }
    this.#listed.set(id, damage)
    await this.#store.saveDamage(id, damage)
  }

  async #remove(id: ChunkId): Promise<void> {
    this.#listed.delete(id)
    await this.#store.saveDamage(id, undefined)
  }

  async #put(content: Uint8Array): Promise<ChunkId> {
    const id = chunkIdOf(content)
    await this.#store.put({ id, frame: pack(content), chunkBytes: content.length })
    return id
  }
}

const allLost = (chunkBytes: number): Remains => ({
  content: Buffer.alloc(chunkBytes),
  lost: Array.from({ length: blockCount(chunkBytes) }, (_, block) => block),
})
