/**
 * Runs a plan of moves in the CLI process, when no log can store the plan. Moves that have not started are
 * dropped when the command ends.
 */
import { failureOf } from '../../protocols/errors.ts'
import { newUlid } from '../../protocols/ids.ts'
import { type Done, failed, must, ok, type Outcome } from '../../protocols/outcome.ts'
import { Runner } from '../base/routine.ts'
import { draftMoves, type Moves } from '../features/moves/plans/move-steps.ts'
import { PlanRunner } from '../features/moves/plans/plan-runner.ts'
import { planView } from '../toolkit/jobs/plan-view.ts'
import type { Asker } from '../features/moves/plans/step-kind.ts'
import type { JobView } from '../rpc/views.ts'
import { changeStep, type Plan, type PlanDraft } from '../state/plans.ts'
import { CLOCK } from './waits/clock.ts'
import { ANSWER_MS, AWAY_MS } from './waits/job-poller.ts'
import { LOOK_MS } from './waits/wait.ts'
import type { Session } from './session.ts'
import type { Method } from '../rpc/operations.ts'

export async function carryOut(
  session: Session,
  moves: Moves,
  see: (plan: JobView) => void,
  isOver: () => boolean,
): Promise<void> {
  const { io } = session
  const rpc = askerOf(session)
  const drafted = await draft(session, moves)
  // No step is retried, because a request without an assigned job would start another move.
  const steps = drafted.steps.map((step) => ({ ...step, waits: false }))
  const plan: Plan = { ...drafted, steps, generation: 0, isCancelled: false }
  const plans = new PlanRunner({
    runner: runnerOf(session),
    newId: () => newUlid(io.nowMs(), Math.random),
    rpcFor: () => rpc,
    commit(change) {
      changeStep(plan, { ...change, atMs: io.nowMs() })
      // `advance` is deferred, because the step can begin its next action only after `commit` has returned.
      queueMicrotask(advance)
    },
    timeoutMs: AWAY_MS,
  })
  const advance = (): void => {
    if (!isOver()) plans.advance([plan])
    see(planView(plan, session.peer))
  }
  if (!plan.isEager) session.note('No peer keeps these moves: leave this command running.')
  for (advance(); !isOver() && plan.endedMs === undefined; advance()) await io.sleep(LOOK_MS)
}

export async function draft(session: Session, moves: Moves): Promise<PlanDraft> {
  const id = newUlid(session.io.nowMs(), Math.random)
  const drafted = await new Promise<Outcome<{ plan: PlanDraft }>>((resolve) =>
    runnerOf(session).run(draftMoves(askerOf(session), moves, id), resolve),
  )
  return must(drafted).plan
}

const runnerOf = ({ io }: Session): Runner => new Runner({ ...CLOCK, nowMs: () => io.nowMs() })

/** Returns an RPC client that sends every request to the command's peer, which forwards it. */
function askerOf(session: Session): Asker {
  const ask = async (method: string, asked: object, timeoutMs: number): Promise<unknown> => {
    const { assigned: _, ...params } = asked as { assigned?: object }
    const name = (method === 'vm.rehearse' ? 'vm.forecast' : method) as Method
    return (await session.ask(name, params, timeoutMs)).value
  }
  const call: Asker['call'] = (_, method, params, done, { timeoutMs = 2 * ANSWER_MS } = {}) =>
    void ask(method, params, timeoutMs)
      .then(ok, (error: unknown) => failed(failureOf(error)))
      .then(done as Done<unknown>)
  return { call, callLocal: (method, params, done) => call('', method, params, done) }
}
