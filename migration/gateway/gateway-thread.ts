/** The peer's end of a gateway thread: starts it, checks that it answers, and ends it when it does not. */
import { extname } from 'node:path'
import { Worker } from 'node:worker_threads'
import { GodwitError } from '../../protocols/errors.ts'
import { GATEWAY_SILENCE_MS } from '../../protocols/limits.ts'
import { type Handlers, ThreadCalls } from './thread-calls.ts'

/** Stands beside this file, as .ts or compiled. */
const THREAD = new URL(`./thread${extname(import.meta.filename)}`, import.meta.url)
/** webtorrent takes 30 MiB, and the hashes of 400,000 pieces as much. Buffers are limited elsewhere. */
const HEAP_MIB = 192
/** Pings sent in GATEWAY_SILENCE_MS. */
const PINGS_MAX = 4
/** How long a thread gets to exit once it was asked to. A busy one needs milliseconds; a new one must load its modules first. */
const EXIT_MS = 2_000

export class GatewayThread {
  readonly calls: ThreadCalls
  /** Resolves with the reason when the thread has ended. */
  readonly ended: Promise<Error>
  readonly #worker: Worker
  readonly #exited: Promise<unknown>
  readonly #pings: NodeJS.Timeout
  #end: (why: Error) => void

  constructor(handlers: Handlers) {
    this.#worker = new Worker(THREAD, { resourceLimits: { maxOldGenerationSizeMb: HEAP_MIB } })
    this.calls = new ThreadCalls(this.#worker, handlers)
    const { promise, resolve } = Promise.withResolvers<Error>()
    this.ended = promise
    this.#end = (why) => {
      clearInterval(this.#pings)
      this.calls.end(why)
      resolve(why)
    }
    this.#worker.on('error', (error: Error) => this.#end(threadError(error.message)))
    this.#worker.on('exit', () => this.#end(threadError('it ended by itself')))
    this.#exited = new Promise((exited) => this.#worker.once('exit', exited))
    // Counts pings instead of time, because a blocked event loop of the peer does not receive answers either.
    let unanswered = 0
    this.#pings = setInterval(() => {
      if (++unanswered > PINGS_MAX) return void this.end(threadError('it hangs'))
      void this.calls.call('ping', undefined).then(
        () => (unanswered = 0),
        () => {},
      )
    }, GATEWAY_SILENCE_MS / PINGS_MAX)
    this.#pings.unref()
  }

  /**
   * Asks the thread to exit, and terminates it only if it does not. Node aborts the whole process when a thread is terminated
   * while it opens a zlib stream.
   */
  async end(why: Error): Promise<void> {
    this.calls.call('exit', undefined).catch(() => {})
    this.#end(why)
    const timer = setTimeout(() => void this.#worker.terminate(), EXIT_MS)
    await this.#exited
    clearTimeout(timer)
  }
}

/** The thread processes data from outside, so its failure is no bug of the caller, and the text may be foreign. */
const threadError = (why: string): GodwitError =>
  new GodwitError({
    code: 'SOURCE_REFUSED',
    source: 'the thread that talks to others',
    why: why.slice(0, 300),
  })
