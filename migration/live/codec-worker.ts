/**
 * The worker thread of codec-thread.ts: one codec of a migration stream. While it works it may ask the main thread for chunks of
 * images, and waits for the answer without an event loop, because the codecs cannot wait.
 */
import { promisify } from 'node:util'
import { zstdCompress } from 'node:zlib'
import { free } from '../../protocols/buffers.ts'
import { callAndWait, serve, threadData } from '../../storage/files/workers/thread.ts'
import { unpackChunk } from '../../storage/images/stored-content.ts'
import { joinFrame, LEVEL, packing } from '../ram/frame.ts'
import { baseReader } from './base-blocks.ts'
import { type CodecOrder, GuestDecoder, GuestEncoder, UNPACKED } from './guest-codec.ts'
import { handOver } from './hand-over.ts'
import type { ReadChunks } from './image-blocks.ts'

export type CodecKind = 'encoder' | 'decoder'

export type WorkerOrder = CodecOrder & { readonly kind: CodecKind }

export type Call = { readonly method: string; readonly args: readonly unknown[] }

const order = threadData() as WorkerOrder

const readChunks: ReadChunks = (places) =>
  (callAndWait('chunks', places) as (Uint8Array | undefined)[]).map((frame) =>
    frame === undefined || frame.length === 0 ? frame : unpackChunk(frame),
  )

type Methods = Record<string, (...args: readonly unknown[]) => unknown>
const Codec = order.kind === 'encoder' ? GuestEncoder : GuestDecoder
const codec = new Codec(order, readChunks, baseReader(order)) as unknown as Methods

/**
 * Pieces of memory of at least this size are compressed in Node's thread pool, while this thread encodes the next
 * piece. A smaller piece would only be delayed by the pool.
 */
const POOLED_BYTES_MIN = 512 * 1024
const compress = promisify(zstdCompress)

/** Runs one call on the codec. Every zlib context that the call needs is created before this function returns. */
function run({ method, args }: Call): unknown {
  if (method !== 'memory') return codec[method]?.(...args)
  const [bytes, isLast, level = LEVEL, looksUp] = args as [Uint8Array, boolean?, number?, boolean?]
  const isPooled = order.kind === 'encoder' && bytes.length >= POOLED_BYTES_MIN
  const made = codec[method]?.(bytes, isLast, isPooled ? UNPACKED : level, looksUp)
  // The input can be freed at once, because neither codec keeps a reference to it.
  free(bytes)
  if (!isPooled) return made
  return Promise.all(
    (made as Uint8Array[]).map(async (laid) => joinFrame(laid, await compress(...packing(laid, level)))),
  )
}

/** The tail of a promise chain that keeps the answers in the order of the calls. */
let answered: Promise<unknown> = Promise.resolve()

serve({
  codec: (call: Call) => {
    const result = new Promise((resolve) => resolve(run(call)))
    // Prevents an unhandled rejection until the chain below awaits the result.
    result.catch(() => {})
    const answer = answered.then(async () => handOver(await result))
    answered = answer.then(
      () => {},
      () => {},
    )
    return answer
  },
})
