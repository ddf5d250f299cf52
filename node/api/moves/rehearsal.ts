/** The two operations behind `vm move --dry-run`. They differ in what they reach, and so in who may ask (roles.ts). */
import { failed } from '../../../protocols/outcome.ts'
import type { Context } from '../context.ts'
import type { CallOf } from '../../rpc/operations.ts'
import { forecastMove } from './move.ts'

/** Checks come only from older peers, which pass them on for viewers as well as for operators. */
export function forecastWithoutChecks(context: Context, call: CallOf<'vm.forecast'>): void {
  if (call.params.checks === undefined) return forecastMove(context, call)
  call.done(
    failed({
      code: 'USAGE',
      why: 'checks of a dry run are for operators, and a peer with an older godwit does not say who asks',
      next: `the same command on ${context.config.identity.peerName}, or without --check`,
    }),
  )
}

/** The call keeps its method, under which it is passed on. */
export function rehearseMove(context: Context, call: CallOf<'vm.rehearse'>): void {
  forecastMove(context, { ...call })
}
