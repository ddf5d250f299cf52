/** Sleeps and wakes as the steps of a plan. Their jobs are in the site's log, so the peer that carries the plan out follows them itself. */
import { ok } from '../../../../protocols/outcome.ts'
import { MOVE } from './move-steps.ts'
import type { StepKind } from './step-kind.ts'

const stepOf = (method: 'peer.sleep' | 'peer.wake'): StepKind => ({
  isLogged: true,
  locate: ({ step }, done) => done(ok(step.subject)),
  measure: (_scene, _peer, done) => done(ok({ atOnce: 1 })),
  start({ plan, rpc, step }, _after, done) {
    const params = {
      name: step.subject,
      step: step.job,
      dryRun: false,
      why: step.planned?.why ?? `job ${plan.id} has planned it`,
    }
    if (method === 'peer.wake') rpc.callLocal(method, params, done)
    else rpc.callLocal(method, { ...params, test: false }, done)
  },
  isPassing: (failure) => failure.code === 'SLEEP_BUSY' || MOVE.isPassing(failure),
})

export const SLEEP_STEPS = { sleep: stepOf('peer.sleep'), wake: stepOf('peer.wake') }
