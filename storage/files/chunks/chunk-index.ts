/**
 * The index of the chunk store: id (32 bytes) -> u32 segment, offset, frameBytes, chunkBytes, and the link of a record that has one.
 * It includes a checkpoint:
 * every frame before that position is in the index, and was synced first; later frames are found by scanning the
 * segments. So a lost index is rebuilt from the segments.
 */
import type { ChunkId } from '../../../protocols/ids.ts'
import { ok, type Outcome } from '../../../protocols/outcome.ts'
import { decodeLink, encodeLink, type ChunkLocation, type Position } from './segment-frame.ts'
import { openDatabase, type Change, type Database } from '../../level/database.ts'

/** What the index records about a damaged chunk (chunk-damage.ts). */
export type Damage = {
  /** The numbers of the chunk's blocks of 4 KiB that are wrong, or may be. */
  readonly lost: readonly number[]
  /** The chunk that holds the damaged chunk's readable bytes. */
  readonly remains?: ChunkId | undefined
  /** The location of the record that failed its check. */
  readonly place?: ChunkLocation | undefined
  /** Whether the capture of a VM's disk could not read the chunk, so that its true id is unknown. */
  readonly wasNeverRead: boolean
  readonly foundMs: number
}

export type ChunkIndex = {
  readonly checkpoint: Position
  /** The damaged chunks at the time when the index was opened. */
  readonly damage: ReadonlyMap<ChunkId, Damage>
  /** Records a chunk as damaged, or removes it from the list if `damage` is `undefined`. The write is synced. */
  saveDamage(id: ChunkId, damage: Damage | undefined): Promise<void>
  get(id: ChunkId): Promise<ChunkLocation | undefined>
  /** Returns the location of each chunk, in the order of `ids`. */
  places(ids: readonly ChunkId[]): Promise<(ChunkLocation | undefined)[]>
  /**
   * Adds chunk locations and advances the checkpoint, in one synced write. Callers must make one change at a time.
   * @throws GodwitError DISK_FULL, IO
   */
  add(places: ReadonlyMap<ChunkId, ChunkLocation>, checkpoint: Position): Promise<void>
  /**
   * Removes chunks from the index, at most a few thousand per call. Unless `synced` is set, a power cut may bring them
   * back.
   */
  drop(ids: readonly ChunkId[], synced: boolean): Promise<void>
  /**
   * Returns the next `count` chunks after the id `past`, in order, or fewer at the end. An empty `past` starts with the
   * first chunk.
   */
  page(past: ChunkId | '', count: number): Promise<(readonly [ChunkId, ChunkLocation])[]>
  /** Returns the last chunk that was scrubbed. A power cut may set this position back. */
  scrubbed(): Promise<ChunkId | ''>
  setScrubbed(upTo: ChunkId | ''): Promise<void>
  /** Returns whether the segments may contain records of this kind. */
  mayHave(records: keyof typeof VERSIONS): boolean
  /**
   * Raises the format version of the chunk store's folder, so that releases that cannot read this kind of record refuse
   * the folder. They would treat such records as damage, and forget them.
   */
  allow(records: keyof typeof VERSIONS): Promise<void>
  close(): Promise<void>
}

/** For each kind of record, the lowest format version of a folder whose segments may contain it. */
const VERSIONS = { plain: 1, encrypted: 2, linked: 3, deltas: 4 }
// The keys of the index's own metadata are shorter than a chunk's key, so they never collide with one.
const VERSION_KEY = Buffer.from('format')
const CHECKPOINT_KEY = Buffer.from('checkpoint')
const SCRUBBED_KEY = Buffer.from('scrubbed')
const OWN_KEYS = 3
const KEY_BYTES = 32
/** This prefix precedes the id of a damaged chunk. These keys sort after all chunks, so the pages of earlier versions stay complete. */
const DAMAGE_PREFIX = Buffer.alloc(KEY_BYTES, 0xff)
const PLACE_BYTES = 16
/** The most keys in one look-up, so that it blocks a thread of the pool for at most about 10 ms. */
const KEYS_MAX = 4_096
/**
 * The scrub position is written only once in this many steps, because a scrub takes a step each minute, even on an idle
 * host. After a crash it repeats at most this many steps.
 */
const SCRUB_STEPS_PER_WRITE = 30

export async function openChunkIndex(folder: string): Promise<Outcome<ChunkIndex>> {
  const opened = await openDatabase<Uint8Array>(folder, {
    keyEncoding: 'view',
    versionKey: VERSION_KEY,
    version: VERSIONS.deltas,
    created: VERSIONS.plain,
  })
  if (!opened.ok) return opened
  const [found, version = []] = await opened.value.getMany([CHECKPOINT_KEY, VERSION_KEY])
  const checkpoint = found === undefined ? { segment: 0, offset: 0 } : decode(found)
  const damage = await damageIn(opened.value)
  return ok({ ...indexOn(opened.value, checkpoint, Number(Buffer.from(version).toString())), damage })
}

async function damageIn(database: Database<Uint8Array>): Promise<Map<ChunkId, Damage>> {
  const damage = new Map<ChunkId, Damage>()
  for (let past: Uint8Array | undefined = DAMAGE_PREFIX; past !== undefined;) {
    const page: (readonly [Uint8Array, Uint8Array])[] = await database.page(past, KEYS_MAX)
    for (const [key, value] of page)
      damage.set(idOf(key.subarray(KEY_BYTES)), JSON.parse(Buffer.from(value).toString()) as Damage)
    past = page.at(-1)?.[0]
  }
  return damage
}

function indexOn(
  database: Database<Uint8Array>,
  checkpoint: Position,
  openedAt: number,
): Omit<ChunkIndex, 'damage'> {
  let version = openedAt
  let scrub: { readonly upTo: ChunkId | ''; readonly steps: number } | undefined
  const writeScrubbed = async (): Promise<void> => {
    if (scrub !== undefined)
      await database.batch([{ type: 'put', key: SCRUBBED_KEY, value: keyOf(scrub.upTo) }], false)
  }
  const places = combineLookups((ids: readonly ChunkId[]) => database.getMany(ids.map(keyOf)))
  return {
    checkpoint,
    saveDamage(id, damage) {
      const key = Buffer.concat([DAMAGE_PREFIX, keyOf(id)])
      if (damage === undefined) return database.batch([{ type: 'del', key }], true)
      return database.batch([{ type: 'put', key, value: Buffer.from(JSON.stringify(damage)) }], true)
    },
    async get(id) {
      const found = await places(id)
      return found === undefined ? undefined : decode(found)
    },
    async places(ids) {
      const found: (ChunkLocation | undefined)[] = []
      for (let at = 0; at < ids.length; at += KEYS_MAX)
        for (const value of await database.getMany(ids.slice(at, at + KEYS_MAX).map(keyOf)))
          found.push(value === undefined ? undefined : decode(value))
      return found
    },
    async add(places, checkpoint) {
      const changes: Change<Uint8Array>[] = []
      for (const [id, place] of places) changes.push({ type: 'put', key: keyOf(id), value: encode(place) })
      const value = encode({ ...checkpoint, frameBytes: 0, chunkBytes: 0 })
      await database.batch([...changes, { type: 'put', key: CHECKPOINT_KEY, value }], true)
    },
    drop: (ids, synced) =>
      database.batch(
        ids.map((id) => ({ type: 'del', key: keyOf(id) })),
        synced,
      ),
    async page(past, count) {
      // A single zero byte sorts before any chunk's key.
      const entries = await database.page(past === '' ? Buffer.alloc(1) : keyOf(past), count + OWN_KEYS)
      return entries
        .filter(([key]) => key.length === KEY_BYTES)
        .slice(0, count)
        .map(([key, value]) => [idOf(key), decode(value)])
    },
    async scrubbed() {
      if (scrub !== undefined) return scrub.upTo
      const [found] = await database.getMany([SCRUBBED_KEY])
      return found?.length === KEY_BYTES ? idOf(found) : ''
    },
    async setScrubbed(upTo) {
      scrub = { upTo, steps: (scrub?.steps ?? 0) + 1 }
      if (scrub.steps % SCRUB_STEPS_PER_WRITE === 0) await writeScrubbed()
    },
    mayHave: (records) => version >= VERSIONS[records],
    async allow(records) {
      if (version >= VERSIONS[records]) return
      const value = Buffer.from(String(VERSIONS[records]))
      await database.batch([{ type: 'put', key: VERSION_KEY, value }], true)
      version = VERSIONS[records]
    },
    async close() {
      await writeScrubbed().catch(() => {})
      await database.close()
    },
  }
}

/**
 * Batches look-ups: keys that arrive while a batch is running go into the next batch. A look-up takes 0.1 ms of the
 * main thread and a thread switch, whether for one key or a hundred.
 */
function combineLookups<K, V>(lookUp: (keys: readonly K[]) => Promise<V[]>): (key: K) => Promise<V> {
  type Lookup = { key: K; resolve: (value: V) => void; reject: (error: unknown) => void }
  const waiting: Lookup[] = []
  let isRunning = false
  const run = async (): Promise<void> => {
    isRunning = true
    // Waiting for one microtask lets look-ups from the same turn of the event loop join the batch.
    await Promise.resolve()
    while (waiting.length > 0) {
      const batch = waiting.splice(0, KEYS_MAX)
      try {
        const values = await lookUp(batch.map(({ key }) => key))
        batch.forEach(({ resolve }, i) => resolve(values[i] as V))
      } catch (error) {
        batch.forEach(({ reject }) => reject(error))
      }
    }
    isRunning = false
  }
  return (key) =>
    new Promise((resolve, reject) => {
      waiting.push({ key, resolve, reject })
      if (!isRunning) void run()
    })
}

const keyOf = (id: ChunkId): Buffer => Buffer.from(id, 'hex')
const idOf = (key: Uint8Array): ChunkId => Buffer.from(key).toString('hex')

function encode({ segment, offset, frameBytes, chunkBytes, link }: ChunkLocation): Buffer {
  const value = Buffer.alloc(PLACE_BYTES)
  for (const [i, number] of [segment, offset, frameBytes, chunkBytes].entries())
    value.writeUInt32BE(number, i * 4)
  return link === undefined ? value : Buffer.concat([value, encodeLink(link)])
}

function decode(value: Uint8Array): ChunkLocation {
  const view = Buffer.from(value.buffer, value.byteOffset, value.length)
  const [segment = 0, offset = 0, frameBytes = 0, chunkBytes = 0] = [0, 4, 8, 12].map((at) =>
    view.readUInt32BE(at),
  )
  const place = { segment, offset, frameBytes, chunkBytes }
  return view.length > PLACE_BYTES ? { ...place, link: decodeLink(view.subarray(PLACE_BYTES)) } : place
}
