/** Follows a job of another peer that does a part of a job of this one. */
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import type { JobView } from '../../rpc/views.ts'
import type { Context } from '../context.ts'
import type { PointJob } from '../../features/points/point-jobs.ts'

const LOOK_MS = 250
/** A peer that reports nothing of its job for this long is given up. */
const SILENT_MS = 60_000

/** Cancels it when `job` is cancelled. @param name Its id. */
export function awaitJob(
  { ports, rpc }: Context,
  job: PointJob,
  peer: PeerId,
  name: string,
  done: Done<JobView['result']>,
): void {
  let heardMs = ports.clock.nowMs()
  const look = (): void => {
    if (job.isCancelled()) rpc.call(peer, 'job.cancel', { name, force: false }, () => {})
    rpc.call(peer, 'job.show', { name }, (shown) => {
      if (shown.ok) heardMs = ports.clock.nowMs()
      if (!shown.ok && ports.clock.nowMs() - heardMs >= SILENT_MS) return done(shown)
      if (!shown.ok || shown.value.state === 'running') return void ports.clock.after(LOOK_MS, look)
      const { error, result, state } = shown.value
      done(state === 'done' ? ok(result) : failed({ code: 'USAGE', why: error }))
    })
  }
  look()
}
