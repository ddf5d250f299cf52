/**
 * Resolves a move that a restart of its source has interrupted.
 *
 *   a move that the site's log has marked   continues from the logs (node/features/moves/host/moves.ts)
 *   a move that is not marked yet           starts again under the same id, unless its VM has changed
 *   a move that a log has decided           ends as that log says; the job fails if its `--check` is unfinished
 */
import { notBegun, UNMARKED } from '../../../migration/move/not-begun.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import type { JobView } from '../../rpc/views.ts'
import { memory } from '../../toolkit/feature.ts'
import type { Interrupted } from '../../toolkit/jobs/jobs.ts'
import { catchUp } from '../../toolkit/logs.ts'
import { findVm, uniqueNameOf } from '../../toolkit/lookup.ts'
import type { Context } from './context.ts'
import { DELETED_MEANWHILE, isDeleted } from './host/outcome.ts'
import { beginAgain, type MoveOrder } from './move.ts'
import { showRecordedMove } from './recorded-moves.ts'

/**
 * The timeout for reaching the Raft logs and the destination of an interrupted move. It equals the time that a move
 * waits for its link.
 */
const AWAY_MS = 30 * 60_000
/** The timeout for a guest to run at its destination, as in migration/move/source.ts. */
const CONFIRM_MS = 60_000

const firstLookMs = memory(({ ports }) => ports.clock.nowMs())

export function* lookAtMove(context: Context, { view: { id } }: Interrupted): Routine {
  const startedMs = firstLookMs(context)
  const { config, jobs, ports } = context
  const order = jobs.interrupted(id)?.order as MoveOrder | undefined
  let read = yield* attempt(catchUp(context, 'site'))
  // A move inside the site does not need the mesh's log, so it continues while the site is cut off.
  if (read.ok && order?.to.site !== config.identity.site) read = yield* attempt(catchUp(context, 'mesh'))
  const recorded = yield* showRecordedMove(context, id)
  const job = jobs.interrupted(id)
  if (job !== undefined) resolveMove(context, job, recorded, read.ok, ports.clock.nowMs() - startedMs)
}

/** @param isCurrent Whether this peer has caught up with the logs. */
function resolveMove(
  context: Context,
  job: Interrupted,
  recorded: JobView | undefined,
  isCurrent: boolean,
  waitedMs: number,
): void {
  const { agreement, config, jobs } = context
  const { id, peer, site, subject: vm, toPeer, toSite } = job.view
  const order = job.order as MoveOrder | undefined
  const to = [toSite, toPeer].filter(Boolean).join('/') || 'PEER'
  const moved = (result: JobView['result']): void => {
    const why = 'its source, which makes the checks, was restarted'
    const unchecked: Failure = { code: 'CHECK_UNFINISHED', vm, host: result['to'] ?? to, why }
    jobs.end(id, order?.to.wishes?.checks && unchecked, { result })
  }
  if (recorded?.state === 'done') return moved(recorded.result)
  if (recorded !== undefined && recorded.state !== 'running') {
    const { code, error, next, result, state } = recorded
    return jobs.endAs(id, { state, code, error, ...(next !== undefined && { next }) }, { result })
  }
  if (recorded?.phase === 'starting') {
    if (waitedMs < CONFIRM_MS) return
    const why = 'its new host has not reported it'
    return jobs.end(id, { code: 'MOVED_NOT_RUNNING', vm, host: to, why, back: `${site}/${peer}` })
  }
  const isLate = waitedMs >= AWAY_MS
  const isMarked = Object.values(agreement.site.state.vms).some(({ move }) => move?.m === id)
  if (!isLate && (!isCurrent || isMarked)) return
  if (order !== undefined && isDeleted(agreement.site.state, order.vm))
    return jobs.end(id, { code: 'MOVE_CANCELLED', vm, why: DELETED_MEANWHILE })
  const found = order && findVm(context, order.vm)
  // Later moves have replaced this move in the logs. It must have succeeded, because no other move can have taken the
  // VM from a host that was down.
  if (found?.ok === true && found.value.host !== config.identity.peer && !UNMARKED.has(job.phase))
    return moved({ host: found.value.host, vm: found.value.id, to: uniqueNameOf(context, found.value.host) })
  if (job.phase === 'cancelling')
    return jobs.end(id, { code: 'MOVE_CANCELLED', vm, why: 'cancelled by the operator' })
  if (!UNMARKED.has(job.phase))
    return jobs.end(id, {
      code: 'JOB_INTERRUPTED',
      what: `the move of ${vm}`,
      peer,
      next: `godwit vm show ${vm}`,
    })
  if (isLate || order === undefined || beginAgain(context, id, order) === 'changed')
    jobs.end(id, notBegun(vm, to))
}
