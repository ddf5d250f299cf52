/**
 * Receives one batch of missing blocks (literals): unpacks its zstd frame as parts arrive, and passes on each chunk as
 * soon as its literals are complete. So a lost connection costs only the incomplete chunks, although one frame contains
 * many.
 */
import { CHUNK_FRAME_SLACK } from '../../protocols/limits.ts'
import type { BlockWork, StoredChunk, DeltaDecoder } from '../../storage/images/block-work.ts'
import type { ChunkAssembly } from './chunk-assembly.ts'
import type { Batch } from './batch.ts'
import { literalBytes } from './delta.ts'

type Part = { readonly data: Uint8Array; readonly last: boolean }

export class Delivery {
  readonly batch: Batch
  /**
   * The bytes of the batch's frame received so far. `totalBytes` is the frame's size, or 0 until the first part
   * arrives.
   */
  receivedBytes = 0
  totalBytes = 0
  readonly #work: BlockWork
  readonly #assembly: ChunkAssembly
  readonly #dictionary: readonly StoredChunk[]
  readonly #read: () => void
  readonly #failed: (code: string) => void
  readonly #parts: Part[] = []
  #unpress: DeltaDecoder | undefined
  #isUnpacking = false
  /** Received blocks that are unpacked, but not yet passed on to be assembled into chunks. */
  #literals: Uint8Array[] = []
  #literalBytes = 0
  #next = 0
  #closed = false

  /**
   * `read` is called once every chunk of the batch was passed to the `ChunkAssembly`. `failed` gets FRAME_INVALID if
   * the batch's zstd frame does not match the request.
   */
  constructor(
    batch: Batch,
    dictionary: readonly StoredChunk[],
    options: {
      readonly work: BlockWork
      readonly assembling: ChunkAssembly
      readonly read: () => void
      readonly failed: (code: string) => void
    },
  ) {
    this.batch = batch
    this.#dictionary = dictionary
    this.#work = options.work
    this.#assembly = options.assembling
    this.#read = options.read
    this.#failed = options.failed
  }

  /** Whether the whole frame has arrived. */
  get isWhole(): boolean {
    return this.totalBytes > 0 && this.receivedBytes === this.totalBytes
  }

  /**
   * Queues a part of the frame for unpacking. Returns false if the part does not follow the previous part, or its sizes
   * are invalid.
   */
  addPart(at: number, total: number, withDictionary: boolean, data: Uint8Array): boolean {
    if (at !== this.receivedBytes || at + data.length > total) return false
    const { literalBytes: bytes } = this.batch
    if (total > bytes + bytes / 256 + CHUNK_FRAME_SLACK) return false
    if (at === 0) {
      this.totalBytes = total
      this.#unpress = this.#work.decodeDelta(this.batch.literalBytes, withDictionary ? this.#dictionary : [])
    } else if (total !== this.totalBytes) return false
    this.receivedBytes += data.length
    this.#parts.push({ data, last: this.isWhole })
    this.pump()
    return true
  }

  /** Unpacks the next queued part of the zstd frame, unless the queue of chunks to assemble is full. */
  pump(): void {
    if (this.#isUnpacking || this.#closed || this.#assembly.isFull) return
    const addPart = this.#parts.shift()
    if (addPart === undefined) return
    this.#isUnpacking = true
    this.#unpress?.feed(addPart.data, addPart.last, (read) => {
      this.#isUnpacking = false
      if (this.#closed) return
      if (!read.ok) return this.#failed(read.failure.code)
      this.#passChunks(read.value)
      if (!addPart.last) return this.pump()
      this.close()
      this.#read()
    })
  }

  close(): void {
    this.#closed = true
    this.#unpress?.close()
  }

  #passChunks(literals: Uint8Array): void {
    this.#literals.push(literals)
    this.#literalBytes += literals.length
    const { chunks } = this.batch
    let all: Uint8Array | undefined
    let at = 0
    for (let chunk = chunks[this.#next]; chunk !== undefined; chunk = chunks[this.#next]) {
      const bytes = literalBytes(chunk.plan.lacking, chunk.chunkBytes)
      if (this.#literalBytes < bytes) break
      all ??= Buffer.concat(this.#literals)
      this.#assembly.add(chunk, new Uint8Array(all.subarray(at, at + bytes)))
      at += bytes
      this.#literalBytes -= bytes
      this.#next++
    }
    if (all !== undefined) this.#literals = [new Uint8Array(all.subarray(at))]
  }
}
