/**
 * Runs the sleeping and waking of hosts as steps of a plan. These jobs are in the site's log, so the peer that runs the
 * plan follows them locally.
 */
import { askHere } from '../../../toolkit/ask.ts'
import { MOVE } from './move-steps.ts'
import type { StepKind } from './step-kind.ts'

const stepOf = (method: 'peer.sleep' | 'peer.wake'): StepKind => ({
  isLogged: true,
  start({ plan, rpc, step }) {
    const params = {
      name: step.subject,
      step: step.job,
      dryRun: false,
      why: step.planned?.why ?? `job ${plan.id} has planned it`,
    }
    if (method === 'peer.wake') return askHere({ rpc }, method, params)
    return askHere({ rpc }, method, { ...params, test: false })
  },
  isPassing: (failure) => failure.code === 'SLEEP_BUSY' || MOVE.isPassing(failure),
})

export const SLEEP_STEPS = { sleep: stepOf('peer.sleep'), wake: stepOf('peer.wake') }
