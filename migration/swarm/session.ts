/** The server's end of one channel: which chunks its indexes stand for, and which requests are open. */
import type { ChunkId, ImageId } from '../../protocols/ids.ts'
import {
  CHUNK_BYTES,
  HAVE_SECTION_CHUNKS,
  MANIFEST_CHANGES_AHEAD,
  MANIFEST_GROUPS_AHEAD,
  SERVE_AHEAD_BYTES_MAX,
  SWARM_PART_BYTES,
} from '../../protocols/limits.ts'
import { emptySection, encodeSection, type Section } from '../../protocols/swarm/have-map.ts'
import { type ChangeRequest, encode, gather, type Hello } from '../../protocols/swarm/messages.ts'
import type { Channel } from '../../protocols/transport.ts'
import {
  chunkCount,
  HASH_BYTES,
  type Manifest,
  nextReadable,
  readableChunkAt,
} from '../../storage/images/manifest.ts'
import type { FrameForm } from '../../storage/images/chunk-store.ts'
import type { Hold } from '../../storage/images/chunks-in-use.ts'
import { encodeGroup } from '../../storage/images/manifest-form.ts'
import { groupCount } from '../../storage/images/merkle.ts'
import { changeFrames, isChangeOf } from './manifest-changes.ts'
import { Outbox } from './outbox.ts'
import type { SwarmPorts } from './ports.ts'

/** The most ids in one look-up in the chunk store. SECTION_CHUNKS is the number of chunks in one `have` message. */
const LOOKUP_IDS = 4_096
const SECTION_CHUNKS = 16 * LOOKUP_IDS

/** The chunks that a channel's indexes stand for. */
type Chunks = {
  readonly count: number
  idAt(index: number): ChunkId | undefined
  /** Returns the first chunk from `index` on that has an id, or `count` if there is none. */
  next(index: number): number
}

export class Session {
  readonly channel: Channel
  readonly outbox: Outbox
  /** The requested chunks that are not read yet, in the order of the requests. */
  readonly wants = new Set<number>()
  /** The form of chunks that the newest request has asked for. */
  form: FrameForm = 'compressed'
  reads = 0
  /** Whether this downloader and the image's other downloaders were told about each other. */
  isIntroduced = false
  closed = false
  readonly #ports: SwarmPorts
  /** Protects the chunks that were reported to this downloader from garbage collection. */
  readonly #hold: Hold
  image: ImageId | undefined
  #manifest: Manifest | undefined
  #manifestWanted = false
  /** The number of requested groups of the manifest that are not sent yet. */
  #groupsWanted = 0
  /** The number of requests for differences of the manifest that are not answered yet. */
  #changesWanted = 0
  #chunks: Chunks | undefined
  /** The downloader was told which chunks this peer holds, or is being told. */
  #isReported = false
  /** The index of each chunk id in the list that the downloader sent. */
  #listPlaces: Map<ChunkId, number> | undefined
  #listParts: Uint8Array[] = []
  #listBytes = 0
  #gains: number[] = []
  /** The deadline for announcing newly stored chunks (`#gains`) to the downloader, or Infinity if there are none. */
  reportDueMs = Infinity
  /** Whether the downloader reports each chunk that it receives, so that this peer can super-seed to it. */
  #reportsGains = false
  readonly #whole: (manifest: Manifest) => void

  /**
   * `on.whole` is called if this peer holds the whole image, before any chunk is announced, so that the server can
   * super-seed it.
   */
  constructor(
    channel: Channel,
    ports: SwarmPorts,
    on: { readonly drained: () => void; readonly whole: (session: Session, manifest: Manifest) => void },
  ) {
    this.channel = channel
    this.#ports = ports
    this.#hold = ports.chunks.hold()
    this.outbox = new Outbox(channel, on.drained)
    this.#whole = (manifest) => on.whole(this, manifest)
  }

  close(): void {
    this.closed = true
    this.#hold.release()
  }

  /**
   * Handles a `hello`. Returns false if the channel is already about another image. A requested manifest is sent in
   * groups, starting with `hello.group`.
   */
  hello(hello: Hello): boolean {
    const { image, manifest: manifestWanted, gains = false } = hello
    if (this.image !== undefined && this.image !== image) return false
    this.image = image
    this.#reportsGains = gains
    // A second request while the manifest is being sent changes nothing.
    if (this.#manifestWanted && manifestWanted) return true
    this.#manifestWanted = manifestWanted
    if (this.#manifest !== undefined) this.#answer(this.#manifest, hello)
    else
      this.#ports.manifests.get(image, (outcome) => {
        if (this.closed) return
        if (!outcome.ok) {
          this.#manifestWanted = false
          return this.outbox.send(encode({ kind: 'unknown' }))
        }
        this.#manifest = outcome.value
        this.#answer(outcome.value, hello)
      })
    return true
  }

  #answer(manifest: Manifest, hello: Hello): void {
    this.#sendManifest(manifest, hello)
    if (this.#isReported) return
    const chunks = (this.#chunks ??= {
      count: chunkCount(manifest),
      idAt: (index) => readableChunkAt(manifest, index),
      next: (index) => nextReadable(manifest, index),
    })
    if (hello.need !== undefined) this.#sendHeld(hello.need)
    else if (hello.changes !== true) this.#serve(chunks, manifest)
  }

  /** Reports which of these chunks are held. */
  #sendHeld(wanted: readonly number[]): void {
    this.#isReported = true
    const named = wanted.flatMap((index) => {
      const id = this.idAt(index)
      return id === undefined ? [] : [{ index, id }]
    })
    const ids = named.map(({ id }) => id)
    this.#ports.chunks.has(ids, (held) => {
      const indexes = named.flatMap(({ index }, at) => (held.ok && held.value[at] === true ? [index] : []))
      if (!this.closed) this.outbox.send(encode({ kind: 'have-more', indexes }))
    })
  }

  /** Answers a request for differences of the manifest. Returns false if the request breaks the protocol. */
  changes(request: ChangeRequest): boolean {
    const manifest = this.#manifest
    if (manifest === undefined || this.#changesWanted >= 2 * MANIFEST_CHANGES_AHEAD) return false
    if (!isChangeOf(manifest, request)) return false
    this.#changesWanted++
    this.outbox.stream(this.#changeFrames(manifest, request))
    return true
  }

  *#changeFrames(manifest: Manifest, request: ChangeRequest): Generator<Uint8Array> {
    yield* this.#untilDamaged(() => changeFrames(manifest, request))
    this.#changesWanted--
  }

  /** Sends more groups of the manifest. Returns false if the request breaks the protocol. */
  groups(groups: readonly number[]): boolean {
    const manifest = this.#manifest
    if (manifest === undefined || this.#groupsWanted + groups.length > MANIFEST_GROUPS_AHEAD) return false
    if (groups.some((group) => group >= groupCount(manifest))) return false
    this.#groupsWanted += groups.length
    for (const group of groups) this.outbox.stream(this.#groupFrames(manifest, group))
    return true
  }

  /** The downloader sent a list of chunks, or a part of one, which takes memory here. */
  get hasList(): boolean {
    return this.#listBytes > 0
  }

  /**
   * Receives a part of the list of ids that the downloader lacks. Returns false if the part does not follow the
   * previous part.
   */
  list(total: number, at: number, data: Uint8Array): boolean {
    if (this.#chunks !== undefined || at !== this.#listBytes || at + data.length > total) return false
    this.#listParts.push(data)
    this.#listBytes += data.length
    if (this.#listBytes < total) return true
    if (total % HASH_BYTES !== 0) return false
    const ids = Buffer.concat(this.#listParts)
    this.#listParts = []
    const idAt = (index: number): ChunkId => ids.toString('hex', index * HASH_BYTES, (index + 1) * HASH_BYTES)
    const count = total / HASH_BYTES
    this.#listPlaces = new Map(Array.from({ length: count }, (_, index) => [idAt(index), index]))
    this.#serve({ count, idAt: (index) => (index < count ? idAt(index) : undefined), next: (index) => index })
    return true
  }

  get manifest(): Manifest | undefined {
    return this.#listPlaces === undefined ? this.#manifest : undefined
  }

  idAt(index: number): ChunkId | undefined {
    return this.#chunks === undefined || index >= this.#chunks.count ? undefined : this.#chunks.idAt(index)
  }

  /** Takes the next requested chunk to read. Returns undefined while the channel is full or nothing is requested. */
  next(): number | undefined {
    const chunkBytes = this.#manifest?.chunkBytes ?? CHUNK_BYTES
    if (this.outbox.isFull || this.reads >= Math.max(1, SERVE_AHEAD_BYTES_MAX / chunkBytes)) return undefined
    for (const index of this.wants) {
      this.wants.delete(index)
      return index
    }
    return undefined
  }

  /**
   * Queues the announcement of a newly stored chunk, due by `dueMs`, if the chunk belongs to this channel's image or
   * list.
   */
  chunkStored(image: ImageId, index: number, id: ChunkId, dueMs: number): void {
    if (this.#chunks === undefined) return
    const place =
      this.#listPlaces === undefined ? (image === this.image ? index : undefined) : this.#listPlaces.get(id)
    if (place === undefined) return
    this.#gains.push(place)
    this.reportDueMs = Math.min(this.reportDueMs, dueMs)
  }

  *takeGains(max: number): Generator<number[]> {
    this.reportDueMs = Infinity
    while (this.#gains.length > 0) yield this.#gains.splice(0, max)
  }

  #sendManifest(manifest: Manifest, { group = 0, changes }: Hello): void {
    if (!this.#manifestWanted) return
    this.#manifestWanted = false
    const { bytes, chunkBytes, hashes } = manifest
    this.outbox.send(
      encode({ kind: 'tree', bytes, chunkBytes, tops: hashes.tops, ...(changes && { changes }) }),
    )
    // A request for a group of hashes beyond the manifest's end is ignored, because a downloader that knows only the
    // image's name cannot know how many groups there are.
    if (changes !== true && group < groupCount(manifest)) this.groups([group])
  }

  *#groupFrames(manifest: Manifest, group: number): Generator<Uint8Array> {
    yield* this.#untilDamaged(function* () {
      const { total, pieces } = encodeGroup(manifest, group)
      for (const { at, data } of gather(pieces, SWARM_PART_BYTES))
        yield encode({ kind: 'group', group, total, at, data })
    })
    this.#groupsWanted--
  }

  /** Yields the frames, or a `bye` if the manifest turns out to be damaged, so that the downloader asks another source. */
  *#untilDamaged(frames: () => Generator<Uint8Array>): Generator<Uint8Array> {
    try {
      yield* frames()
    } catch {
      yield encode({ kind: 'bye', why: 'the manifest is damaged here' })
    }
  }

  #serve(chunks: Chunks, manifest?: Manifest): void {
    this.#chunks = chunks
    this.#isReported = true
    if (manifest === undefined || !this.#reportsGains || chunks.count > HAVE_SECTION_CHUNKS)
      return this.#sendHave(chunks, 0)
    this.#checkWhole(chunks, 0, (whole) => (whole ? this.#whole(manifest) : this.#sendHave(chunks, 0)))
  }

  /** Checks whether this peer holds all chunks from index `from` on. It stops at the first missing chunk. */
  #checkWhole(chunks: Chunks, from: number, done: (whole: boolean) => void): void {
    const ids: ChunkId[] = []
    let at = chunks.next(from)
    for (; at < chunks.count && ids.length < LOOKUP_IDS; at = chunks.next(at + 1)) {
      const id = chunks.idAt(at)
      if (id !== undefined) ids.push(id)
    }
    this.#ports.chunks.has(ids, (outcome) => {
      if (this.closed) return
      if (!outcome.ok || outcome.value.includes(false)) done(false)
      else if (at < chunks.count) this.#checkWhole(chunks, at, done)
      else done(true)
    })
  }

  /**
   * Reports the held chunks, a section at a time, so that a large image does not cost the store all look-ups at once.
   * The first section is short, because the downloader requests nothing before it has a section.
   */
  #sendHave(chunks: Chunks, from: number): void {
    const until = Math.min(chunks.count, from + (from === 0 ? LOOKUP_IDS : SECTION_CHUNKS))
    const send = (section: Section): void => {
      this.outbox.send(encode({ kind: 'have', total: chunks.count, ...section }))
      if (until < chunks.count) this.#sendHave(chunks, until)
    }
    if (chunks.next(from) >= until) return send(emptySection(from, until - from))
    const held = Array.from({ length: until - from }, () => false)
    const ask = (first: number): void => {
      if (this.closed) return
      const at = chunks.next(first)
      if (at >= until) return send(encodeSection(from, held))
      const ids: ChunkId[] = []
      const places: number[] = []
      const end = Math.min(until, at + LOOKUP_IDS)
      for (let index = at; index < end; index = chunks.next(index + 1)) {
        const id = chunks.idAt(index)
        if (id === undefined) continue
        ids.push(id)
        places.push(index - from)
      }
      this.#ports.chunks.has(ids, (outcome) => {
        if (outcome.ok) outcome.value.forEach((has, i) => (held[places[i] as number] = has))
        ask(end)
      })
    }
    ask(from)
  }
}
