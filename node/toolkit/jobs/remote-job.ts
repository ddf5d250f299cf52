/** Follows a job of another peer that does a part of a job of this one. */
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine, sleep, spawn } from '../../base/routine.ts'
import { ask } from '../ask.ts'
import type { Context } from '../context.ts'
import type { Job, JobResult } from './runner.ts'

const LOOK_MS = 250
/** A peer that reports nothing of its job for this long is given up. */
const SILENT_MS = 60_000

/** Cancels it when `job` is cancelled. @param name Its id. */
export function* awaitJob(context: Context, job: Job, peer: PeerId, name: string): Routine<JobResult> {
  const { clock } = context.ports
  let heardMs = clock.nowMs()
  for (;;) {
    if (job.signal.aborted) yield* spawn(ask(context, peer, 'job.cancel', { name, force: false }))
    const shown = yield* attempt(ask(context, peer, 'job.show', { name }))
    if (shown.ok) {
      const { error, result, state } = shown.value
      if (state === 'done') return result
      if (state !== 'running') refuse({ code: 'USAGE', why: error })
      heardMs = clock.nowMs()
    } else if (clock.nowMs() - heardMs >= SILENT_MS) refuse(shown.failure)
    yield* sleep(LOOK_MS)
  }
}
