/**
 * Encodes and decodes a group of a manifest's chunk hashes (merkle.ts) as peers send it. A group is a series of runs:
 *
 *   u32 chunks of zeros, u32 chunks with content, 32 bytes for each of the latter
 *
 * Runs are as long as possible, so a group has a single form.
 */
import { type Hashes, invalidImage, type Manifest } from './manifest.ts'
import { GROUP_CHUNKS, groupChunks, HASH_BYTES, PART_CHUNKS } from './merkle.ts'
import { isZeroHash, RunCount } from './runs.ts'

type Parts = Pick<Hashes, 'part'>

const RUN_BYTES = 8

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
  return { total: runs.runs * RUN_BYTES + runs.content * HASH_BYTES, pieces: encodeRuns({ part }, chunks) }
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

/**
 * Decodes the hashes of a group of `chunks` chunks.
 * @throws GodwitError IMAGE_INVALID, and no other error, whatever the bytes are
 */
export function decodeGroup(encoded: Uint8Array, chunks: number): Buffer {
  const bytes = Buffer.from(encoded.buffer, encoded.byteOffset, encoded.length)
  const hashes = Buffer.alloc(chunks * HASH_BYTES)
  let at = 0
  for (let chunk = 0; chunk < chunks;) {
    if (bytes.length - at < RUN_BYTES) refuse('it ends early')
    const zeros = bytes.readUInt32BE(at)
    const content = bytes.readUInt32BE(at + 4)
    const from = chunk + zeros
    // Only the last run may end in zeros, only the first may start with content, and none is empty.
    const fits = from + content <= chunks && (content > 0 || from === chunks) && (zeros > 0 || chunk === 0)
    if (!fits) refuse('its runs do not fit')
    at += RUN_BYTES
    const end = at + content * HASH_BYTES
    if (end > bytes.length) refuse('it ends early')
    bytes.copy(hashes, from * HASH_BYTES, at, end)
    for (; at < end; at += HASH_BYTES) if (isZeroHash(bytes, at)) refuse('its runs do not fit')
    chunk = from + content
  }
  if (at < bytes.length) refuse('it goes on past its end')
  return hashes
}

const refuse = (why: string): never => {
  throw invalidImage('a manifest', why)
}
