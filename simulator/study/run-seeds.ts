/**
 * Simulates a question of `godwit sim` with each of its seeds on threads, and reports the progress. The run can be
 * ended early.
 */
import { performance } from 'node:perf_hooks'
import { commit } from '../../node/base/commit.ts'
import { Thread } from '../batch.ts'
import { type MeasureKey, MEASURES } from './measures.ts'
import { measuresOf, type Question } from './question.ts'
import { medianOf, type StudyResult } from './result.ts'
import { type SeedAnswer, STUDY, type StudyJob } from './seed.ts'
import { resultOf } from './study.ts'

export type Progress = {
  /** A signal that ends the run early. The result then consists of the seeds that have finished. */
  readonly stopped: AbortSignal
  readonly note: (text: string) => void
}

const PROGRESS_MS = 5_000

/** Runs the seeds and returns the combined result, or `undefined` if the run was ended before any seed had finished. */
export async function runSeeds(
  question: Question,
  job: StudyJob,
  files: StudyResult['files'],
  { note, stopped }: Progress,
): Promise<StudyResult | undefined> {
  const { firstSeed, seeds, threads = 1 } = job
  const finished: SeedAnswer[] = []
  const startedMs = performance.now()
  const telling = setInterval(() => {
    const seconds = Math.round((performance.now() - startedMs) / 1_000)
    note(
      `${seconds} s: ${finished.length} of ${seeds} runs done${soFar(measuresOf(question, job.plan)[0], finished)}`,
    )
  }, PROGRESS_MS)
  let next = firstSeed
  const lane = async (): Promise<void> => {
    const thread = new Thread()
    const stop = (): void => void thread.end()
    stopped.addEventListener('abort', stop)
    try {
      while (next < firstSeed + seeds && !stopped.aborted) finished.push(await thread.run(STUDY, job, next++))
    } catch (error) {
      // Ending a thread in the middle of a seed causes an error, which is expected after a stop.
      if (!stopped.aborted) throw error
    } finally {
      stopped.removeEventListener('abort', stop)
      await thread.end()
    }
  }
  try {
    await Promise.all(Array.from({ length: Math.min(threads, seeds) }, lane))
  } finally {
    clearInterval(telling)
  }
  return finished.length === 0 ? undefined : resultOf(question, job, { commit: commit(), files }, finished)
}

function soFar(key: MeasureKey | undefined, finished: readonly SeedAnswer[]): string {
  if (key === undefined || finished.length === 0) return ''
  const measure = { key, ...MEASURES[key], values: finished.map(({ measures }) => measures[key] ?? null) }
  const median = medianOf(measure)
  return `; ${measure.label}: ${median === null ? 'not reached' : `${median} ${measure.unit}`.trimEnd()}`
}
