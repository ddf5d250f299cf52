/** Follows a job of another peer that does a part of one of this peer's jobs. */
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine, sleep, spawn } from '../../base/routine.ts'
import { ask } from '../ask.ts'
import type { Context } from '../context.ts'
import type { Job, JobResult } from './runner.ts'

/** The longest pause between two looks, and the pause for a peer that does not announce changes. */
const LOOK_MS = 250
/** The shortest pause, because something always changes on a busy peer. */
const REST_MS = 20
/** The wait fails if the other peer reports nothing about its job for this long. */
const SILENT_MS = 60_000

/**
 * Waits for the result of another peer's job, and cancels that job when the local `job` is cancelled.
 *
 * @param name The id of the other peer's job.
 */
export function* awaitJob(context: Context, job: Job, peer: PeerId, name: string): Routine<JobResult> {
  const { clock } = context.ports
  let heardMs = clock.nowMs()
  let after: number | undefined
  for (;;) {
    if (job.signal.aborted) yield* spawn(ask(context, peer, 'job.cancel', { name, force: false }))
    const shown = yield* attempt(ask(context, peer, 'job.show', { name }))
    if (shown.ok) {
      const { error, result, state } = shown.value
      if (state === 'done') return result
      if (state !== 'running') refuse({ code: 'USAGE', why: error })
      heardMs = clock.nowMs()
    } else if (clock.nowMs() - heardMs >= SILENT_MS) refuse(shown.failure)
    const changed = yield* attempt(ask(context, peer, 'changes.wait', { after, limitMs: LOOK_MS }))
    if (changed.ok) after = changed.value.count
    yield* sleep(changed.ok ? REST_MS : LOOK_MS)
  }
}
