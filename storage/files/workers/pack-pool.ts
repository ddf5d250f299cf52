/**
 * The process's worker threads for hashing and compression: half a second of CPU for 64 MiB must not run on a peer's
 * main thread, nor in libuv's pool, where Raft's fsync would wait for it. Nearly all such work shares one pool, as it
 * shares the cores. Merges have a pool for each folder of disks, because their workers read files, and would hang with that file system.
 * pack-worker.ts lists the tasks.
 *
 *   none ──work──▶ started ──▶ busy ◀──work──▶ free ──a time without work──▶ ended
 *
 * Tasks wait in order. If a worker dies its task fails, and the next task starts a new worker.
 */
import { availableParallelism } from 'node:os'
import type { Input, Output, Task } from './pack-worker.ts'
import { Thread } from './thread.ts'

/**
 * Runs a task on a worker. Buffers in `transfer` are handed to the worker without a copy, and are unusable here
 * afterwards.
 */
export type RunTask = <T extends Task>(
  task: T,
  input: Input<T>,
  transfer?: readonly ArrayBuffer[],
) => Promise<Output<T>>

/** A pool has at most 8 workers: more would compress faster than the disks of a small site can write. */
export const WORKERS = Math.min(availableParallelism(), 8)
/** A worker reads and hashes this much of a disk in one job. */
export const JOB_BYTES = 2 * 1024 * 1024

/**
 * The heap limit of a worker, which needs a quarter of it. V8 collects external buffers in proportion to this limit:
 * without a limit, an import with two workers takes 250 MiB instead of 130, and no less CPU. A message that does not
 * fit ends the whole process, so large data must be in buffers.
 */
const HEAP_MIB = 32
/**
 * A worker ends after being idle for this long. An idle worker takes 10 MiB of memory, and starting a new worker takes
 * up to 300 ms on a slow CPU.
 */
const IDLE_MS = 5_000
/** If work returns within this time, as for a recovery point every 30 s, idle workers stay alive this long. */
const PERIOD_MS_MAX = 40_000

export class PackPool {
  /**
   * The idle workers, with their idle timers. The most recently used worker is taken first, so that the others can time
   * out.
   */
  readonly #free = new Map<Thread, NodeJS.Timeout>()
  readonly #waiting: ((thread: Thread) => void)[] = []
  #users = 0
  #usedAtMs = -Infinity
  #idleMs = IDLE_MS

  /**
   * Runs `use` with exclusive use of one worker, so that a task can use the state that the previous task left in that
   * worker.
   */
  readonly withWorker = async <T>(use: (ask: RunTask) => Promise<T>): Promise<T> => {
    const thread =
      this.#users < WORKERS
        ? this.#take()
        : await new Promise<Thread>((resolve) => this.#waiting.push(resolve))
    try {
      return await use((task, input, transfer) => thread.calls.call('task', { task, input }, transfer))
    } finally {
      const next = this.#waiting.shift()
      if (next === undefined) this.#park(thread)
      else next(thread.isEnded ? startThread() : thread)
    }
  }

  /** Runs one task on the next free worker. */
  readonly inWorker: RunTask = (task, input, transfer) => this.withWorker((ask) => ask(task, input, transfer))

  #take(): Thread {
    if (this.#users + this.#free.size === 0)
      this.#idleMs = performance.now() - this.#usedAtMs < PERIOD_MS_MAX ? PERIOD_MS_MAX : IDLE_MS
    const thread = [...this.#free.keys()].findLast(({ isEnded }) => !isEnded) ?? startThread()
    clearTimeout(this.#free.get(thread))
    this.#free.delete(thread)
    this.#users++
    return thread
  }

  #park(thread: Thread): void {
    this.#users--
    this.#usedAtMs = performance.now()
    const end = (): void => {
      this.#free.delete(thread)
      void thread.end(new Error('the worker was idle'))
    }
    this.#free.set(thread, setTimeout(end, this.#idleMs).unref())
  }
}

export const { inWorker, withWorker } = new PackPool()

const startThread = (): Thread =>
  new Thread({ file: new URL('pack-worker.ts', import.meta.url), heapMiB: HEAP_MIB })
