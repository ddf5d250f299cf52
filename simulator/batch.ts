/**
 * Runs seeds of simulations on threads. Each thread takes the next seed when it has finished one. Seeds share nothing, so
 * their order does not matter.
 */
import { availableParallelism } from 'node:os'
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import { CHAIN } from './chain/kind.ts'
import type { Kind, Range, Report } from './kind.ts'
import { PEERS } from './peers.ts'
import { CORES } from './raft/cores.ts'
import { STUDY } from './study/seed.ts'

type Runs<Job, Seed extends Report> = Pick<Kind<Job, Seed, unknown, Promise<Seed> | Seed>, 'name' | 'run'>

/**
 * The kinds of simulation. A worker thread looks up its kind here by name, because a function cannot be sent to another
 * thread.
 */
const KINDS: readonly Runs<never, Report>[] = [PEERS, CHAIN, CORES, STUDY]

type Work = { readonly kind: string; readonly job: unknown; readonly seed: number }
/**
 * The `workerData` that marks a worker thread started by this file. Threads that other modules start load this file
 * too.
 */
const OURS = 'simulations'
/**
 * The size of a thread's young-generation heap, four times the default. Less frequent garbage collection saves 5 % of
 * the time.
 */
const YOUNG_MIB = 192

/** Runs a seed in this thread. */
export const runHere = <Job, Seed extends Report, Total, Ran>(
  kind: Kind<Job, Seed, Total, Ran>,
  job: Job,
  seed: number,
): Ran => kind.run(job, seed, threadCpuMs)

/**
 * Runs all seeds of a job and returns their combined result.
 * @param onReport Called with the report of each seed, in the order in which they finish.
 */
export async function runBatch<Job extends Range, Seed extends Report, Total>(
  kind: Kind<Job, Seed, Total, Promise<Seed> | Seed>,
  job: Job,
  onReport: (report: Seed) => void = () => {},
): Promise<Total> {
  const started = performance.now()
  const reports: Seed[] = []
  const take = (report: Seed): void => {
    reports.push(report)
    onReport(report)
  }
  const { firstSeed, seeds } = job
  // A thread loads the whole simulator again, which a single seed does not repay.
  const threads = Math.min(job.threads ?? availableParallelism(), seeds)
  const end = firstSeed + seeds
  if (threads === 1) {
    for (let seed = firstSeed; seed < end; seed++) take(await runHere(kind, job, seed))
  } else {
    let next = firstSeed
    const lane = async (): Promise<void> => {
      const thread = new Thread()
      try {
        while (next < end) take(await thread.run(kind, job, next++))
      } finally {
        // If this lane has failed, the other lanes must not run the remaining seeds for nobody.
        next = end
        await thread.end()
      }
    }
    await Promise.all(Array.from({ length: threads }, lane))
  }
  return kind.total(job, reports, performance.now() - started)
}

/** A worker thread that runs one seed after another, of any kind of simulation. Its creator must call `end`. */
export class Thread {
  readonly #worker = new Worker(new URL(import.meta.url), {
    workerData: OURS,
    resourceLimits: { maxYoungGenerationSizeMb: YOUNG_MIB },
  })

  run<Job, Seed extends Report>(kind: Runs<Job, Seed>, job: Job, seed: number): Promise<Seed> {
    const work: Work = { kind: kind.name, job, seed }
    return new Promise((resolve, reject) => {
      const ended = (code: number): void => reject(new Error(`a thread ended with ${code}`))
      this.#worker.once('error', reject).once('exit', ended)
      this.#worker.once('message', (report: Seed) => {
        this.#worker.off('error', reject).off('exit', ended)
        resolve(report)
      })
      this.#worker.postMessage(work)
    })
  }

  async end(): Promise<void> {
    await this.#worker.terminate()
  }
}

function threadCpuMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1_000
}

/** Runs, inside the worker, the seeds that `Thread` sends. */
function serve(): void {
  parentPort?.on('message', ({ kind, job, seed }: Work) => {
    const simulation = KINDS.find(({ name }) => name === kind)
    if (simulation === undefined) throw new Error(`no simulation ${kind}`)
    void Promise.resolve(simulation.run(job as never, seed, threadCpuMs)).then((report) =>
      parentPort?.postMessage(report),
    )
  })
}

if (!isMainThread && workerData === OURS) serve()
