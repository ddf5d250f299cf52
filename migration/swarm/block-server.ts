/**
 * Answers requests for blocks (decision 13): a sketch of an image, fingerprints of chunks, deltas.
 *
 *   request ──▶ checked ──▶ queued ──▶ in progress ──▶ answered
 *                  └── a chunk is missing here ──▶ `plain`: the chunks must be fetched whole
 *
 * Fingerprints come from the image's block list, or from its chunks while the list is not written yet. A sketch needs the
 * list, and waits for it as long as the request allows.
 *
 * Load delays an answer, and never changes it. Meanwhile the downloader gets a heartbeat, which tells a busy source from a
 * dead one.
 *
 * Bounds: BLOCK_JOBS_MAX requests in progress, one of each channel; two of each channel queued, and one that waits for a list. A
 * request holds its literals and its dictionary in memory. BLOCK_UNSENT_BYTES_MAX of deltas wait for slow channels.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { ChunkId, ImageId } from '../../protocols/ids.ts'
import {
  BATCH_BYTES_MAX,
  BLOCK_HEARTBEAT_MS,
  BLOCK_JOBS_MAX,
  BLOCK_UNSENT_BYTES_MAX,
  LISTING_TIMEOUT_MS_MAX,
  SWARM_PART_BYTES,
  WINDOW_BLOCKS_MAX,
} from '../../protocols/limits.ts'
import type { BlockRequest } from '../../protocols/swarm/block-messages.ts'
import type { CostAnswer } from '../../protocols/swarm/cost-messages.ts'
import { encode, parts } from '../../protocols/swarm/messages.ts'
import { all } from '../../protocols/tasks.ts'
import type { StoredChunk } from '../../storage/images/block-work.ts'
import type { ChunkStore } from '../../storage/images/chunk-store.ts'
import { BLOCK_BYTES, blockCount, FINGERPRINT_BYTES } from '../../storage/images/fingerprint.ts'
import { chunkLength, HASH_BYTES, type Manifest } from '../../storage/images/manifest.ts'
import { encodeSketch } from '../../storage/images/sketch.ts'
import { afterListing, type BasePorts } from '../block-dedup/bases.ts'
import { readChunk, readChunks, READS_AT_ONCE } from '../block-dedup/chunk-reads.ts'
import { literalBytes, literalsOf } from '../block-dedup/delta.ts'
import type { Outbox } from './outbox.ts'

/** A channel that requests blocks. */
export type BlockClient = {
  readonly outbox: Outbox
  readonly closed: boolean
  /** The manifest of the channel's image, or undefined if the channel is about a list of chunks. */
  readonly manifest: Manifest | undefined
  idAt(index: number): ChunkId | undefined
  /**
   * If set, this receives the size of each compressed batch of blocks (a delta), and the delta itself is not sent.
   * cost-server.ts sets it on its channels.
   */
  readonly reportSize?: (size: DeltaSize) => void
}
export type DeltaSize = Omit<Extract<CostAnswer, { kind: 'size' }>, 'kind'>

/**
 * The highest zstd level that is served. Godwit requests no higher level, which would cost ten times the CPU to save 2
 * % of the bytes.
 */
const LEVEL_MAX = 9

type Job = { readonly client: BlockClient; readonly request: BlockRequest }
/** A chunk whose blocks are requested. */
type RequestedChunk = { readonly index: number; readonly id: ChunkId; readonly bytes: number }

type Ports = BasePorts & { readonly clock: Clock; readonly chunks: Pick<ChunkStore, 'sizes'> }

export class BlockServer {
  readonly #ports: Ports
  #waiting: Job[] = []
  readonly #working = new Set<BlockClient>()
  /**
   * The channels whose request for an image's sketch (a sample of its fingerprints) waits until the image's block list
   * is made.
   */
  readonly #listing = new Set<BlockClient>()
  readonly #unsentBytes = new Map<BlockClient, number>()
  #isBeating = false

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Queues a request; returns why it breaks the protocol, if it does. */
  request(client: BlockClient, request: BlockRequest): string | undefined {
    const { manifest } = client
    if (manifest === undefined) return 'blocks of no image'
    const fault = request.kind === 'sketch-of' ? undefined : faultOf(manifest, request)
    if (fault !== undefined) return fault
    const { clock, lists } = this.#ports
    const patienceMs = request.kind === 'sketch-of' ? (request.patienceMs ?? 0) : 0
    if (patienceMs > 0 && !this.#listing.has(client) && !lists.list().includes(manifest.image)) {
      this.#listing.add(client)
      const listed = (): void => {
        this.#listing.delete(client)
        this.#queue({ client, request })
      }
      afterListing(this.#ports, clock, listed, Math.min(patienceMs, LISTING_TIMEOUT_MS_MAX))
    } else this.#queue({ client, request })
    this.#beat()
    return undefined
  }

  #queue(job: Job): void {
    if (this.#waiting.filter(({ client }) => client === job.client).length >= 2) refuse(job)
    else this.#waiting.push(job)
    this.#startJobs()
  }

  #beat(): void {
    if (this.#isBeating) return
    this.#isBeating = true
    this.#ports.clock.after(BLOCK_HEARTBEAT_MS, () => {
      this.#isBeating = false
      // A channel that has closed frees its unsent bytes, which may let queued jobs start.
      this.#startJobs()
      const clients = [...this.#listing, ...this.#working, ...this.#waiting.map(({ client }) => client)]
      const open = new Set(clients.filter(({ closed }) => !closed))
      for (const { outbox, reportSize } of open)
        if (reportSize === undefined && !outbox.isFull)
          outbox.send(encode({ kind: 'blocks', heartbeat: true }))
      if (open.size > 0) this.#beat()
    })
  }

  #startJobs(): void {
    this.#waiting = this.#waiting.filter(({ client }) => !client.closed)
    while (this.#working.size < BLOCK_JOBS_MAX) {
      const hasRoom = this.#allUnsentBytes() <= BLOCK_UNSENT_BYTES_MAX
      const at = this.#waiting.findIndex(
        ({ client, request }) => !this.#working.has(client) && (hasRoom || request.kind !== 'blocks-of'),
      )
      const [job] = at < 0 ? [] : this.#waiting.splice(at, 1)
      if (job === undefined) return
      this.#working.add(job.client)
      this.#answer(job, (isAnswered) => {
        this.#working.delete(job.client)
        if (!isAnswered && !job.client.closed) refuse(job)
        this.#startJobs()
      })
    }
  }

  /**
   * Returns the bytes of deltas that wait to be sent. Closed channels are dropped, because they never send their
   * remaining frames.
   */
  #allUnsentBytes(): number {
    for (const [client, bytes] of this.#unsentBytes)
      if (client.closed || bytes === 0) this.#unsentBytes.delete(client)
    return [...this.#unsentBytes.values()].reduce((sum, bytes) => sum + bytes, 0)
  }

  #addUnsent(client: BlockClient, bytes: number): void {
    this.#unsentBytes.set(client, (this.#unsentBytes.get(client) ?? 0) + bytes)
  }

  /** Answers one request. `done` gets false if the request could not be answered. */
  #answer({ client, request }: Job, done: (isAnswered: boolean) => void): void {
    const manifest = client.manifest as Manifest
    if (request.kind === 'sketch-of') return this.#sketch(client, manifest.image, done)
    const wanted = request.indexes.flatMap((index): RequestedChunk[] => {
      const id = client.idAt(index)
      return id === undefined ? [] : [{ index, id, bytes: chunkLength(manifest, index) }]
    })
    if (wanted.length !== request.indexes.length) done(false)
    else if (request.kind === 'prints-of') this.#prints(client, manifest, wanted, done)
    else this.#delta(client, wanted, request, done)
  }

  #sketch({ outbox }: BlockClient, image: ImageId, done: (isAnswered: boolean) => void): void {
    this.#ports.lists.sketch(image, (sketch) => {
      outbox.send(
        encode({ kind: 'sketch', data: sketch.ok ? encodeSketch(sketch.value) : new Uint8Array(0) }),
      )
      done(true)
    })
  }

  // Fingerprints ---------------------------------------------------------------------------------------------------

  #prints(
    client: BlockClient,
    manifest: Manifest,
    wanted: readonly RequestedChunk[],
    done: (isAnswered: boolean) => void,
  ): void {
    const { chunks, lists, work } = this.#ports
    const isListed = lists.list().includes(manifest.image)
    const printed: { readonly index: number; readonly list: Uint8Array }[] = []
    const print = ({ index, id, bytes }: RequestedChunk, next: () => void): void => {
      if (client.closed) return next()
      const keep = (list: Uint8Array): void => {
        if (list.length === blockCount(bytes) * FINGERPRINT_BYTES) printed.push({ index, list })
        next()
      }
      const printContent = (): void =>
        readChunk(chunks, id, (read) => {
          if (!read.ok) return next()
          work.fingerprints(read.value, (made) => (made.ok ? keep(made.value) : next()))
        })
      if (!isListed) return printContent()
      const first = (index * manifest.chunkBytes) / BLOCK_BYTES
      lists.read(manifest.image, first, blockCount(bytes), (list) =>
        list.ok ? keep(list.value) : printContent(),
      )
    }
    const send = (): void => {
      if (client.closed) return done(false)
      const ascending = printed.toSorted((a, b) => a.index - b.index)
      this.#sendPrints(client, wanted, ascending, done)
    }
    all(wanted, print, send, READS_AT_ONCE)
  }

  #sendPrints(
    { outbox }: BlockClient,
    wanted: readonly RequestedChunk[],
    printed: readonly { readonly index: number; readonly list: Uint8Array }[],
    done: (isAnswered: boolean) => void,
  ): void {
    const here = new Set(printed.map(({ index }) => index))
    const lacking = wanted.flatMap(({ index }) => (here.has(index) ? [] : [index]))
    if (lacking.length > 0) outbox.send(encode({ kind: 'plain', indexes: lacking }))
    if (printed.length > 0)
      outbox.send(
        encode({
          kind: 'prints',
          indexes: [...here],
          data: Buffer.concat(printed.map(({ list }) => list)),
        }),
      )
    done(true)
  }

  // Blocks ---------------------------------------------------------------------------------------------------------

  #delta(
    client: BlockClient,
    wanted: readonly RequestedChunk[],
    request: Extract<BlockRequest, { kind: 'blocks-of' }>,
    done: (isAnswered: boolean) => void,
  ): void {
    this.#readLiterals(client, wanted, request.lacking, (gathered) => {
      if (gathered === undefined) return done(false)
      this.#readDictionary(request.dictionary, (dictionary) => {
        const { literals, frameBytes } = gathered
        const input = { literals, level: Math.min(request.level, LEVEL_MAX), dictionary: dictionary ?? [] }
        this.#ports.work.encodeDelta(input, (made) => {
          if (!made.ok || client.closed) return done(false)
          const about = { batch: request.batch, withDictionary: dictionary !== undefined, frameBytes }
          if (client.reportSize === undefined) {
            this.#addUnsent(client, made.value.length)
            client.outbox.stream(this.#frames(client, about, made.value))
          } else client.reportSize({ ...about, total: made.value.length })
          done(true)
        })
      })
    })
  }

  *#frames(
    client: BlockClient,
    about: { readonly batch: number; readonly withDictionary: boolean; readonly frameBytes: number },
    frame: Uint8Array,
  ): Generator<Uint8Array> {
    for (const { at, data } of parts(frame, SWARM_PART_BYTES)) {
      yield encode({ kind: 'delta', ...about, total: frame.length, at, data })
      if (client.closed) return
      this.#addUnsent(client, -data.length)
    }
    this.#ports.clock.after(0, () => this.#startJobs())
  }

  /** Reads the requested blocks and concatenates them. The result is undefined if this peer lacks one of the chunks. */
  #readLiterals(
    client: BlockClient,
    wanted: readonly RequestedChunk[],
    lacking: Uint8Array,
    done: (gathered: { literals: Uint8Array; frameBytes: number } | undefined) => void,
  ): void {
    const rows = blocksOfEach(wanted, lacking)
    const literals = new Uint8Array(rows.reduce((sum, { bytes, bits }) => sum + literalBytes(bits, bytes), 0))
    let end = 0
    let isWhole = true
    const gather = (row: (typeof rows)[number], next: () => void): void => {
      let at = end
      end += literalBytes(row.bits, row.bytes)
      const fail = (): void => {
        isWhole = false
        next()
      }
      if (client.closed || !isWhole) return fail()
      readChunk(this.#ports.chunks, row.id, (read) => {
        if (!read.ok) return fail()
        this.#ports.work.unpack(read.value, (content) => {
          if (!content.ok) return fail()
          for (const run of literalsOf(content.value, row.bits)) {
            literals.set(run, at)
            at += run.length
          }
          next()
        })
      })
    }
    const ids = rows.map(({ id }) => id)
    const gathered = (): void =>
      this.#ports.chunks.sizes(ids, (sizes) => {
        if (!sizes.ok || !isWhole || client.closed) return done(undefined)
        done({ literals, frameBytes: sizes.value.reduce((sum, bytes) => sum + bytes, 0) })
      })
    all(rows, gather, gathered, READS_AT_ONCE)
  }

  /**
   * Reads the chunks of the dictionary. The result is undefined if the request names no chunk, or this peer lacks one
   * of the chunks.
   */
  #readDictionary(ids: Uint8Array, done: (dictionary: StoredChunk[] | undefined) => void): void {
    const named = Array.from({ length: ids.length / HASH_BYTES }, (_, n) =>
      Buffer.from(ids.subarray(n * HASH_BYTES, (n + 1) * HASH_BYTES)).toString('hex'),
    )
    readChunks(this.#ports.chunks, named, (read) =>
      done(named.length > 0 && read.length === named.length ? read : undefined),
    )
  }
}

function refuse({ client, request }: Job): void {
  client.outbox.send(
    request.kind === 'sketch-of'
      ? encode({ kind: 'sketch', data: new Uint8Array(0) })
      : encode({ kind: 'plain', indexes: request.indexes }),
  )
}

/**
 * Returns why a request is invalid, if it is. It checks the limits that span several fields, because the message's
 * shape checks only single fields.
 */
function faultOf(
  manifest: Manifest,
  request: Exclude<BlockRequest, { kind: 'sketch-of' }>,
): string | undefined {
  const { indexes } = request
  const past = indexes.some((index) => index * manifest.chunkBytes >= manifest.bytes)
  if (past || indexes.length === 0 || new Set(indexes).size !== indexes.length)
    return 'chunks of another image'
  const blocksOf = (index: number): number => blockCount(chunkLength(manifest, index))
  if (request.kind === 'prints-of')
    return indexes.reduce((sum, index) => sum + blocksOf(index), 0) > WINDOW_BLOCKS_MAX
      ? 'more fingerprints than are given'
      : undefined
  const bits = indexes.reduce((sum, index) => sum + Math.ceil(blocksOf(index) / 8), 0)
  if (bits !== request.lacking.length || request.dictionary.length % HASH_BYTES !== 0)
    return 'blocks that do not fit their chunks'
  const rows = blocksOfEach(
    indexes.map((index) => ({ index, id: '', bytes: chunkLength(manifest, index) })),
    request.lacking,
  )
  const bytes = rows.reduce((sum, row) => sum + literalBytes(row.bits, row.bytes), 0)
  return bytes === 0 || bytes > BATCH_BYTES_MAX ? 'no blocks, or more than are given' : undefined
}

/** Splits the concatenated bitmaps of missing blocks into one bitmap for each chunk. */
function blocksOfEach(
  wanted: readonly RequestedChunk[],
  lacking: Uint8Array,
): (RequestedChunk & { readonly bits: Uint8Array })[] {
  let at = 0
  return wanted.map((chunk) => {
    const length = Math.ceil(blockCount(chunk.bytes) / 8)
    const bits = lacking.subarray(at, at + length)
    at += length
    return { ...chunk, bits }
  })
}
