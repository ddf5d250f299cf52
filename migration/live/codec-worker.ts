/**
 * The worker thread of codec-thread.ts: one codec of a passage. While it works it may ask the main thread for chunks of
 * images, and waits for the answer without an event loop, because the codecs cannot wait.
 */
import assert from 'node:assert/strict'
import { promisify } from 'node:util'
import { type MessagePort, parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads'
import { zstdCompress } from 'node:zlib'
import { free } from '../../protocols/buffers.ts'
import { type Failure, failureOf } from '../../protocols/errors.ts'
import { BUSY, ENDED, FREE } from '../../storage/files/worker-state.ts'
import { joinFrame, LEVEL, packing } from '../ram/frame.ts'
import { baseReader } from './base-blocks.ts'
import { ANSWER, CLOSED, handOver, NO_ANSWER, STATE } from './codec-calls.ts'
import { type CodecOrder, GuestDecoder, GuestEncoder, UNPACKED } from './guest-codec.ts'
import { type ChunkPlace, type ReadChunks, unpackChunk } from './image-blocks.ts'

export type CodecKind = 'encoder' | 'decoder'

export type WorkerOrder = CodecOrder & {
  readonly kind: CodecKind
  readonly shared: Int32Array
  readonly answers: MessagePort
}

export type Call = { readonly method: string; readonly args: readonly unknown[] }

export type Said =
  | { readonly asks: readonly ChunkPlace[] }
  | { readonly value: unknown }
  | { readonly failure: Failure }

const port = parentPort
assert(port !== null, 'runs as a worker thread')
const order = workerData as WorkerOrder
const { shared, answers } = order

const say = (said: Said, transfer: readonly ArrayBuffer[] = []): void => port.postMessage(said, transfer)

/** Asks the main thread, and waits. */
function ask(places: readonly ChunkPlace[]): (Uint8Array | undefined)[] {
  say({ asks: places })
  Atomics.wait(shared, ANSWER, NO_ANSWER)
  assert(Atomics.load(shared, ANSWER) !== CLOSED, 'the process ends')
  Atomics.store(shared, ANSWER, NO_ANSWER)
  return (receiveMessageOnPort(answers) as { message: (Uint8Array | undefined)[] }).message
}

const readChunks: ReadChunks = (places) =>
  ask(places).map((frame) => (frame === undefined || frame.length === 0 ? frame : unpackChunk(frame)))

type Methods = Record<string, (...args: readonly unknown[]) => unknown>
const Codec = order.kind === 'encoder' ? GuestEncoder : GuestDecoder
const codec = new Codec(order, readChunks, baseReader(order)) as unknown as Methods

/** Such pieces are compressed in Node's pool of threads, while this one goes on with the next. A small one would only wait longer. */
const POOLED_BYTES_MIN = 512 * 1024
const compress = promisify(zstdCompress)

/** All of a call that creates a context of zlib happens before this returns. */
function run({ method, args }: Call): unknown {
  if (method !== 'memory') return codec[method]?.(...args)
  const [bytes, isLast, level = LEVEL, looksUp] = args as [Uint8Array, boolean?, number?, boolean?]
  const isPooled = order.kind === 'encoder' && bytes.length >= POOLED_BYTES_MIN
  const made = codec[method]?.(bytes, isLast, isPooled ? UNPACKED : level, looksUp)
  // No codec keeps a piece of memory or a frame.
  free(bytes)
  if (!isPooled) return made
  return Promise.all(
    (made as Uint8Array[]).map(async (laid) => joinFrame(laid, await compress(...packing(laid, level)))),
  )
}

/** Answers are in the order of the calls. */
let answered: Promise<void> = Promise.resolve()

port.on('message', (call: Call) => {
  if (Atomics.compareExchange(shared, STATE, FREE, BUSY) === ENDED) return
  const result = new Promise((resolve) => resolve(run(call)))
  Atomics.store(shared, STATE, FREE)
  Atomics.notify(shared, STATE)
  // It is awaited in its turn.
  result.catch(() => {})
  answered = answered.then(async () => {
    try {
      const { value, transfer } = handOver(await result)
      say({ value }, transfer)
    } catch (error) {
      say({ failure: failureOf(error) })
    }
  })
})
