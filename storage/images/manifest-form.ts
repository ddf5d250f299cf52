/**
 * Encodes and decodes a manifest as a stream (format version 1). Peers of the first release send and store manifests in
 * this form.
 *
 *   'GWMF', u8 version, u8 log2 chunkBytes, u16 zero, u64 bytes, then runs for all chunks:
 *   u32 chunks of zeros, u32 chunks with content, 32 bytes for each of the latter
 *
 * Runs are as long as possible, so an image has a single form. A group of a manifest (merkle.ts) is sent as runs of its
 * own. Encoder and decoder hold only a small piece in memory.
 */
import { type Hashes, invalidImage, type Manifest, sizeFault } from './manifest.ts'
import { chunkCount, type DiskSize, GROUP_CHUNKS, groupChunks, HASH_BYTES, PART_CHUNKS } from './merkle.ts'
import { isZeroHash, RunCount, type Runs } from './runs.ts'

type Parts = Pick<Hashes, 'part'>

const MAGIC = 0x47574d46
const VERSION = 1
export const HEAD_BYTES = 16
const RUN_BYTES = 8

export const formBytes = ({ runs, content }: Runs): number =>
  HEAD_BYTES + runs * RUN_BYTES + content * HASH_BYTES

/** Encodes a manifest, and yields the result in small pieces. Throws as `Hashes.part` does. */
export function* encodeManifest(manifest: Manifest): Generator<Uint8Array> {
  const head = Buffer.alloc(HEAD_BYTES)
  head.writeUInt32BE(MAGIC)
  head.writeUInt8(VERSION, 4)
  head.writeUInt8(Math.log2(manifest.chunkBytes), 5)
  head.writeBigUInt64BE(BigInt(manifest.bytes), 8)
  yield head
  yield* encodeRuns(manifest.hashes, chunkCount(manifest))
}

/** Yields the run-length encoding of the first `chunks` hashes. Throws as `Hashes.part` does. */
function* encodeRuns(hashes: Parts, chunks: number): Generator<Uint8Array> {
  for (let at = 0; at < chunks;) {
    const content = endOfRun(hashes, at, chunks, true)
    const end = endOfRun(hashes, content, chunks, false)
    const run = Buffer.alloc(RUN_BYTES)
    run.writeUInt32BE(content - at)
    run.writeUInt32BE(end - content, 4)
    yield run
    for (at = content; at < end;) {
      const from = at % PART_CHUNKS
      const until = Math.min(PART_CHUNKS, from + end - at)
      const part = hashes.part(Math.floor(at / PART_CHUNKS))
      yield new Uint8Array(part.subarray(from * HASH_BYTES, until * HASH_BYTES))
      at += until - from
    }
  }
}

/**
 * Returns the end of the run that starts at `from`: a run of zero chunks if `zeros` is set, otherwise a run of chunks
 * with content.
 */
function endOfRun(hashes: Parts, from: number, chunks: number, zeros: boolean): number {
  let at = from
  while (at < chunks) {
    const part = hashes.part(Math.floor(at / PART_CHUNKS))
    const end = Math.min(chunks, at - (at % PART_CHUNKS) + PART_CHUNKS)
    for (; at < end; at++) if (isZeroHash(part, (at % PART_CHUNKS) * HASH_BYTES) !== zeros) return at
  }
  return at
}

/** Receives the hashes of the chunks from `index` on. */
type Take = (index: number, hashes: Buffer) => void

/**
 * Decodes a manifest's run-length encoded hashes from pieces of any size. For any bytes it throws only IMAGE_INVALID,
 * or what `take` throws.
 */
export class RunsDecoder {
  readonly #chunks: number
  readonly #take: Take
  #rest: Buffer = Buffer.alloc(0)
  #chunk = 0
  /** The number of chunks with content that remain in the current run of the manifest's run-length encoding. */
  #left = 0

  constructor(chunks: number, take: Take) {
    this.#chunks = chunks
    this.#take = take
  }

  push(data: Uint8Array): void {
    const bytes = Buffer.concat([this.#rest, data])
    let at = 0
    while (at < bytes.length) {
      if (this.#left > 0) {
        const count = Math.min(this.#left, Math.floor((bytes.length - at) / HASH_BYTES))
        if (count === 0) break
        this.#content(bytes.subarray(at, at + count * HASH_BYTES), count)
        at += count * HASH_BYTES
        continue
      }
      if (this.#chunk === this.#chunks) refuse('it goes on past its end')
      if (bytes.length - at < RUN_BYTES) break
      this.#run(bytes.readUInt32BE(at), bytes.readUInt32BE(at + 4))
      at += RUN_BYTES
    }
    this.#rest = bytes.subarray(at)
  }

  end(): void {
    if (this.#chunk !== this.#chunks || this.#rest.length > 0) refuse('it ends early')
  }

  #run(zeros: number, content: number): void {
    const first = this.#chunk === 0
    this.#chunk += zeros
    this.#left = content
    const ends = this.#chunk === this.#chunks
    // A run in an encoded manifest is some chunks of zeros, followed by some with content. Only the last run may end in
    // zeros, only the first may start with content, and none is empty.
    const fits =
      this.#chunk + content <= this.#chunks && (content > 0 || ends) && (zeros > 0 || (first && content > 0))
    if (!fits) refuse('its runs do not fit')
  }

  #content(hashes: Buffer, count: number): void {
    for (let i = 0; i < count; i++) if (isZeroHash(hashes, i * HASH_BYTES)) refuse('its runs do not fit')
    this.#take(this.#chunk, hashes)
    this.#chunk += count
    this.#left -= count
  }
}

/**
 * Decodes the disk's size from the header, the HEAD_BYTES before the runs.
 * @throws GodwitError IMAGE_INVALID, and no other error
 */
export function decodeHead(bytes: Buffer): DiskSize {
  if (bytes.length < HEAD_BYTES || bytes.readUInt32BE(0) !== MAGIC) return refuse('it is no manifest')
  if (bytes.readUInt8(4) !== VERSION) return refuse(`it has version ${bytes.readUInt8(4)}, not ${VERSION}`)
  if (bytes.readUInt16BE(6) !== 0) return refuse('its head is damaged')
  const size = { bytes: Number(bytes.readBigUInt64BE(8)), chunkBytes: 2 ** bytes.readUInt8(5) }
  const fault = sizeFault(size)
  return fault === undefined ? size : refuse(fault)
}

// Groups -----------------------------------------------------------------------------------------------------------

/**
 * Encodes one group of a manifest's chunk hashes as runs, and returns the total size and the encoded pieces. Throws as
 * `Hashes.part` does.
 */
export function encodeGroup(
  manifest: Manifest,
  group: number,
): { readonly total: number; readonly pieces: Iterable<Uint8Array> } {
  const first = (group * GROUP_CHUNKS) / PART_CHUNKS
  const chunks = groupChunks(manifest, group)
  const part = (at: number): Buffer => manifest.hashes.part(first + at)
  const runs = new RunCount()
  for (let at = 0; at * PART_CHUNKS < chunks; at++) runs.add(part(at))
  return { total: formBytes(runs) - HEAD_BYTES, pieces: encodeRuns({ part }, chunks) }
}

/**
 * Decodes the hashes of a group of `chunks` chunks.
 * @throws GodwitError IMAGE_INVALID, and no other error, whatever the bytes are
 */
export function decodeGroup(encoded: Uint8Array, chunks: number): Buffer {
  const hashes = Buffer.alloc(chunks * HASH_BYTES)
  const decoder = new RunsDecoder(chunks, (index, some) => some.copy(hashes, index * HASH_BYTES))
  decoder.push(encoded)
  decoder.end()
  return hashes
}

const refuse = (why: string): never => {
  throw invalidImage('a manifest', why)
}
