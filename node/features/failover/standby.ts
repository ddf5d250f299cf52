/** What this peer answers as the standby of other hosts' VMs. */
import { ok } from '../../../protocols/outcome.ts'
import type { HandlersCb } from '../../toolkit/context.ts'
import { START_HERE } from '../moves/start-here.ts'

export const STANDBY = {
  ...START_HERE,

  'pair.renew': ({ pairs }, { params, done }) => done(ok(pairs.standby.renew(params.leases))),

  'pair.waive': ({ pairs }, { params, done }) =>
    pairs.standby.waive(params, (outcome) => done(outcome.ok ? ok({ isWaived: outcome.value }) : outcome)),

  'pair.open': ({ pairs }, { params, done }) => pairs.standby.open(params, done),

  'pair.settle': ({ pairs }, { params, done }) => pairs.copies.settle(params.vm, params.session, done),
} satisfies HandlersCb
