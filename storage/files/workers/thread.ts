/**
 * A worker thread that takes calls and makes calls (thread-calls.ts): `Thread` is the parent's end, and `serve` is the
 * worker's end.
 *
 * Invariant: a thread is not ended in the middle of a call, unless it hangs. Node aborts the whole process when a
 * thread is ended while zlib creates a context (1 in 500 exits, under constant compression). So a thread is asked to
 * exit, and an exiting process waits for it.
 */
import assert from 'node:assert/strict'
import { extname } from 'node:path'
import {
  MessageChannel,
  type MessagePort,
  parentPort,
  receiveMessageOnPort,
  Worker,
  workerData,
} from 'node:worker_threads'
import { GodwitError } from '../../../protocols/errors.ts'
import { compiledCode } from './compiled-code.ts'
import { type Handlers, type Message, ThreadCalls } from './thread-calls.ts'

type ThreadOptions = {
  /** The thread's source file. An installed package has the compiled file in its place. */
  readonly file: URL
  readonly heapMiB: number
  /** The value that `threadData` returns in the thread. */
  readonly data?: unknown
  /** The handlers for calls from the thread. */
  readonly handlers?: Handlers
  /** Builds the error with which open calls fail when the thread dies. */
  readonly errorOf?: (why: string) => Error
}

type Start = { readonly data: unknown; readonly flags: Int32Array; readonly answers: MessagePort }

/**
 * The indexes of the flags in shared memory. Flags are needed because neither an exiting process nor a blocked thread
 * receives messages.
 */
const IS_BUSY = 0
const IS_ENDED = 1
const IS_ANSWERED = 2
/**
 * The id of a call on which the thread blocks. Its answer has a port of its own, because further calls may be queued
 * before it.
 */
const BLOCKING = 0
const EXIT = 'exit'
/**
 * How long a thread gets to exit once it was asked to. A busy thread needs milliseconds, but a new thread must load its
 * modules first.
 */
const EXIT_MS = 2_000
/** The longest time that an exiting process waits for one thread. A task of an import takes a tenth of this time. */
const LAST_CALL_MS = 3_000

/** The shared status flags, such as IS_BUSY, of all worker threads that have not exited. */
const running = new Set<Int32Array>()

process.on('exit', () => {
  for (const flags of running) refuseCalls(flags)
  for (const flags of running) Atomics.wait(flags, IS_BUSY, 1, LAST_CALL_MS)
})

/** The parent's handle on a worker thread. It keeps the process alive only while a call to the thread is open. */
export class Thread {
  readonly calls: ThreadCalls
  readonly #worker: Worker
  readonly #flags = new Int32Array(new SharedArrayBuffer(12))
  readonly #exited: Promise<unknown>
  readonly #ended = Promise.withResolvers<Error>()
  /** Resolves with the reason as soon as the thread takes no more calls. */
  readonly ended = this.#ended.promise

  constructor({
    data,
    errorOf = (why) => new Error(`a thread has failed: ${why}`),
    file,
    handlers = {},
    heapMiB,
  }: ThreadOptions) {
    const flags = this.#flags
    const { port1: blocking, port2: answers } = new MessageChannel()
    const worker = new Worker(new URL(file.href.replace(/\.ts$/, extname(import.meta.filename))), {
      workerData: { data, flags, answers } satisfies Start,
      transferList: [answers],
      env: { ...process.env, ...compiledCode() },
      resourceLimits: { maxOldGenerationSizeMb: heapMiB },
    })
    this.#worker = worker
    running.add(flags)
    this.calls = new ThreadCalls(
      {
        send: (message, transfer) => {
          if (message.id !== BLOCKING) return worker.postMessage(message, transfer)
          blocking.postMessage(message, transfer)
          set(flags, IS_ANSWERED, 1)
        },
        waits: (isWaiting) => (isWaiting ? worker.ref() : worker.unref()),
      },
      handlers,
    )
    worker.on('message', (message: Message) => this.calls.receive(message))
    worker.on('error', (error: Error) => this.#close(errorOf(error.message)))
    this.#exited = new Promise((exited) => worker.once('exit', exited)).then(() => {
      running.delete(flags)
      blocking.close()
      this.#close(errorOf('it ended by itself'))
    })
    worker.unref()
  }

  get isEnded(): boolean {
    return Atomics.load(this.#flags, IS_ENDED) === 1
  }

  /** Asks the thread to exit, and terminates it only if it does not. Open calls fail with `why`. */
  async end(why: Error): Promise<void> {
    this.#close(why)
    this.#worker.postMessage(EXIT)
    const timer = setTimeout(() => void this.#worker.terminate(), EXIT_MS)
    await this.#exited
    clearTimeout(timer)
  }

  #close(why: Error): void {
    refuseCalls(this.#flags)
    this.calls.end(why)
    this.#ended.resolve(why)
  }
}

/** Returns the `data` with which the current worker thread was started. */
export const threadData = (): unknown => (workerData as Start).data

/** Serves the parent's calls in a worker thread. An exiting process waits for a handler up to its first `await`. */
export function serve(handlers: Handlers): ThreadCalls {
  const port = parentPort
  assert(port !== null, 'runs as a worker thread')
  const { flags } = workerData as Start
  const calls = new ThreadCalls(
    { send: (message, transfer) => port.postMessage(message, transfer) },
    handlers,
  )
  port.on('message', (message: Message | typeof EXIT) => {
    // In a worker, `process.exit` ends only the thread.
    if (message === EXIT) process.exit()
    // The thread sets IS_BUSY before it reads IS_ENDED, and the parent does the reverse, so at least one of them sees
    // both flags.
    Atomics.store(flags, IS_BUSY, 1)
    if (Atomics.load(flags, IS_ENDED) === 0) calls.receive(message)
    set(flags, IS_BUSY, 0)
  })
  return calls
}

/** Calls the parent from a worker thread, and blocks until the answer arrives. It is for code that cannot await. */
export function callAndWait(method: string, params: unknown): unknown {
  const { answers, flags } = workerData as Start
  Atomics.store(flags, IS_ANSWERED, 0)
  parentPort?.postMessage({ kind: 'ask', id: BLOCKING, method, params } satisfies Message)
  if (Atomics.load(flags, IS_ENDED) === 0) Atomics.wait(flags, IS_ANSWERED, 0)
  const answer = receiveMessageOnPort(answers)?.message as Message | undefined
  if (answer?.kind === 'failure') throw new GodwitError(answer.failure)
  assert(answer?.kind === 'answer', 'the thread ends')
  return answer.value
}

/** Tells a thread to begin no further call, and wakes it if it is blocked on an answer. */
function refuseCalls(flags: Int32Array): void {
  set(flags, IS_ENDED, 1)
  set(flags, IS_ANSWERED, 1)
}

function set(flags: Int32Array, place: number, value: 0 | 1): void {
  Atomics.store(flags, place, value)
  Atomics.notify(flags, place)
}
