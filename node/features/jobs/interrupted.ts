/**
 * What becomes of the jobs that a restart of this peer has interrupted.
 *
 *   job                            it
 *   a move with a mark             goes on from the logs (node/features/moves/host/moves.ts)
 *   a move without one             begins again under its id, unless its VM has changed
 *   a move that a log has decided  ends as that log says; without its checks it has failed
 *   a pull                         goes on with the chunks that it has
 *   any other                      has failed: it reads or writes a file, a pipe or a URL that may have changed
 */
import { notBegun, UNMARKED } from '../../../migration/move/not-begun.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { SingleFlight } from '../../base/single-flight.ts'
import type { Interrupted } from '../../toolkit/jobs/jobs.ts'
import type { JobView } from '../../rpc/views.ts'
import { type PullOrder, runPull } from '../images/pull.ts'
import { findVm, uniqueNameOf } from '../../toolkit/lookup.ts'
import { deleteDrillVms } from '../backups/drill.ts'
import { beginAgain, type MoveOrder } from '../moves/move.ts'
import { showRecordedMove } from '../moves/recorded-moves.ts'
import { catchUp } from '../../toolkit/logs.ts'
import type { Context } from './context.ts'

/** For jobs that may have taken effect before the restart. */
const SHOWN_BY: Partial<Record<JobView['kind'], (vm: string) => string>> = {
  backup: (vm) => `godwit vm backup ${vm} again: it goes on from what was written`,
  'backup-restore': (vm) =>
    `godwit vm list; if ${vm} is not there, godwit backup restore again: it goes on from what was read`,
  'backup-verify': (place) => `godwit backup verify ${place}`,
  'backup-prune': (place) => `godwit backup prune ${place} again`,
  wake: (peer) => `godwit peer wake ${peer} again`,
  drill: (vm) => `godwit backup drill PLACE ${vm}`,
  'site-drill': (site) => `godwit site recover ${site} --to SITE --drill`,
  'site-recover': (site) =>
    `godwit site recover ${site} again, with the same options: it goes on with the rest`,
  snapshot: (vm) => `godwit vm snapshot list ${vm}: the snapshot is whole if it is there`,
  failover: () => 'godwit vm list: a failover that was committed goes on, and the VM has its new host there',
  restore: (vm) => `godwit vm points ${vm}: a restore that was committed goes on, and is listed there`,
  copy: () => 'godwit vm list: the copy is whole if it is there',
}

const LOOK_MS = 1_000
/** For the logs and the destination of a move: as long as a move waits for its link. */
const AWAY_MS = 30 * 60_000
/** For a guest to run at its destination, as in migration/move/source.ts. */
const CONFIRM_MS = 60_000

/** Looks at them until none is left, or `stop` is called. */
export function resolveInterrupted(context: Context): { stop(): void } {
  const { bugs, jobs } = context
  const runner = bugs.runner('interrupted jobs')
  const looks = new SingleFlight()
  const startedMs = runner.nowMs()
  const look = (): void => {
    const left = jobs.list().flatMap(({ id }) => jobs.interrupted(id) ?? [])
    if (left.length > 0) runner.after(LOOK_MS, look)
    for (const job of left)
      looks.run(job.view.id, (done) => runner.run(lookAt(context, job, startedMs), done))
  }
  look()
  return runner
}

function* lookAt(context: Context, job: Interrupted, startedMs: number): Routine {
  const { id, kind } = job.view
  if (kind === 'move') return yield* lookAtMove(context, id, startedMs)
  if (kind.endsWith('drill')) yield* deleteDrillVms(context, id)
  resolveOtherJob(context, job)
}

function* lookAtMove(context: Context, id: string, startedMs: number): Routine {
  const { config, jobs, ports } = context
  const order = jobs.interrupted(id)?.order as MoveOrder | undefined
  let read = yield* attempt(catchUp(context, 'site'))
  // A move inside the site goes on while the site is cut off.
  if (read.ok && order?.to.site !== config.identity.site) read = yield* attempt(catchUp(context, 'mesh'))
  const recorded = yield* showRecordedMove(context, id)
  const job = jobs.interrupted(id)
  if (job !== undefined) resolveMove(context, job, recorded, read.ok, ports.clock.nowMs() - startedMs)
}

function resolveOtherJob(context: Context, { order, phase, view }: Interrupted): void {
  const { id, kind, subject } = view
  const verb = kind.replace('image-', '')
  const what = `the ${verb} of ${subject}`
  const next = SHOWN_BY[kind]?.(subject) ?? `godwit image ${verb} ${subject} again, with the same arguments`
  if (phase === 'cancelling') context.jobs.end(id, { code: 'CANCELLED', what })
  else if (kind === 'image-pull' && order !== undefined) runPull(context, id, order as PullOrder)
  else context.jobs.end(id, { code: 'JOB_INTERRUPTED', what, peer: view.peer, next })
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
  const found = order && findVm(context, order.vm)
  // Later moves have taken its place in the logs. Only this one can have taken the VM from a host that was down.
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
