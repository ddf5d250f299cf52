/** Handles the requests that this peer gets as the standby of other hosts' VMs. */
import { waitFor } from '../../base/routine.ts'
import { STANDBY_PREPARATION } from './standby-preparation.ts'
import type { Handlers } from './context.ts'

export const STANDBY = {
  ...STANDBY_PREPARATION,

  'pair.renew': ({ pairs }, { params }) => pairs.standby.renew(params.leases),

  *'pair.waive'({ pairs }, { params }) {
    return { isWaived: yield* waitFor<boolean>((done) => pairs.standby.waive(params, done)) }
  },

  'pair.open': ({ pairs }, { params }) => waitFor((done) => pairs.standby.open(params, done)),

  'pair.settle': ({ pairs }, { params }) =>
    waitFor((done) => pairs.copies.settle(params.vm, params.session, done)),
} satisfies Handlers
