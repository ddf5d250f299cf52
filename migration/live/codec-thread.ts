/**
 * Runs a codec of a passage in a worker thread of its own, which keeps the versions of pages: up to 20 ms of work for a frame
 * must not run on a peer's main thread. It asks this thread for chunks of the images, because the chunk store is here.
 *
 *   main thread                worker
 *     ── call ───────────────▶
 *     ◀──────────── asks ─────   waits (Atomics.wait)
 *     ── chunks ─────────────▶
 *     ◀──────────── value ────
 *
 * As with pack-pool.ts a thread is never ended during a call: Node aborts if zlib creates a context then.
 */
import { extname } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { MessageChannel, Worker } from 'node:worker_threads'
import { GodwitError } from '../../protocols/errors.ts'
import { BUSY, ENDED, FREE } from '../../storage/files/worker-state.ts'
import { ANSWER, ANSWERED, CLOSED, handOver, STATE } from './codec-calls.ts'
import type { Call, CodecKind, Said, WorkerOrder } from './codec-worker.ts'
import type { CodecOrder, GuestDecoder, GuestEncoder, Remote } from './guest-codec.ts'
import type { ReadImageChunks } from './image-chunks.ts'

/** Stands beside this file, as .ts or compiled. */
const WORKER = new URL(`./codec-worker${extname(import.meta.filename)}`, import.meta.url)
/** Half of it for the numbers of pages that were sent (migration/ram/sent-pages.ts). */
const HEAP_MIB = 128
/** Longest wait of an exiting process for a call. */
const LAST_CALL_MS = 1_000

export const encoderThread = (order: CodecOrder, read: ReadImageChunks): Remote<GuestEncoder> => {
  const thread = new CodecThread('encoder', order, read)
  return {
    list: (...args) => thread.call('list', args),
    zeros: (...args) => thread.call('zeros', args),
    weigh: (...args) => thread.call('weigh', args),
    memory: (...args) => thread.call('memory', args),
    blocks: (...args) => thread.call('blocks', args),
    known: () => thread.call('known', []),
    close: () => thread.close(),
  }
}

export const decoderThread = (order: CodecOrder, read: ReadImageChunks): Remote<GuestDecoder> => {
  const thread = new CodecThread('decoder', order, read)
  return {
    memory: (...args) => thread.call('memory', args),
    blocks: (...args) => thread.call('blocks', args),
    known: () => thread.call('known', []),
    close: () => thread.close(),
  }
}

/**
 * V8 counts buffers against the room that it gives a heap to grow, which is about 10 MiB for a peer. During a transfer it would mark the whole
 * heap for every 10 MiB, which takes more CPU than zstd. So the heaps get more room while a codec runs, and 0 leaves it to V8 again.
 */
const HEAP_GROWTH_PERCENT = 300
let running = 0

function countRunning(change: 1 | -1): void {
  running += change
  setFlagsFromString(`--heap-growing-percent=${running > 0 ? HEAP_GROWTH_PERCENT : 0}`)
}

class CodecThread {
  readonly #worker: Worker
  readonly #shared = new Int32Array(new SharedArrayBuffer(8))
  /** In order. */
  readonly #calls: {
    readonly resolve: (value: never) => void
    readonly reject: (error: unknown) => void
  }[] = []
  #isClosing = false
  #isOver = false
  readonly #atExit = (): void => {
    Atomics.store(this.#shared, ANSWER, CLOSED)
    Atomics.notify(this.#shared, ANSWER)
    if (Atomics.compareExchange(this.#shared, STATE, FREE, ENDED) === BUSY)
      Atomics.wait(this.#shared, STATE, BUSY, LAST_CALL_MS)
  }

  constructor(kind: CodecKind, order: CodecOrder, read: ReadImageChunks) {
    const { port1: port, port2: answers } = new MessageChannel()
    const workerData: WorkerOrder = { ...order, kind, shared: this.#shared, answers }
    this.#worker = new Worker(WORKER, {
      workerData,
      transferList: [answers],
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MIB },
    })
    countRunning(1)
    this.#worker.once('exit', () => countRunning(-1))
    port.unref()
    // A transfer does not keep a process alive that has nothing else to do.
    this.#worker.unref()
    process.on('exit', this.#atExit)
    this.#worker.on('message', (said: Said) => {
      if ('asks' in said)
        return read(said.asks, (frames) => {
          const { value, transfer } = handOver(frames)
          port.postMessage(value, transfer)
          Atomics.store(this.#shared, ANSWER, ANSWERED)
          Atomics.notify(this.#shared, ANSWER)
        })
      const call = this.#calls.shift()
      if ('failure' in said) call?.reject(new GodwitError(said.failure))
      else call?.resolve(said.value as never)
      if (this.#isClosing && this.#calls.length === 0) this.#terminate()
    })
    const end = (error: Error): void => {
      this.#isOver = true
      process.off('exit', this.#atExit)
      port.close()
      for (const { reject } of this.#calls.splice(0)) reject(error)
    }
    this.#worker.on('error', end)
    this.#worker.on('exit', () => end(new Error('the thread of a codec has ended')))
  }

  call<T>(method: string, args: readonly unknown[]): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      if (this.#isOver || this.#isClosing) return reject(new Error('the thread of a codec has ended'))
      this.#calls.push({ resolve, reject })
      const { value, transfer } = handOver(args)
      this.#worker.postMessage({ method, args: value as readonly unknown[] } satisfies Call, transfer)
    })
  }

  close(): void {
    if (this.#isClosing) return
    this.#isClosing = true
    if (this.#calls.length === 0) this.#terminate()
  }

  #terminate(): void {
    Atomics.compareExchange(this.#shared, STATE, FREE, ENDED)
    void this.#worker.terminate()
  }
}
