/** What a folder of node/features/ exports from its feature.ts. */
import type { Routine } from '../base/routine.ts'
import type { JobKind } from '../rpc/job-kinds.ts'
import type { Context, HandlersOf } from './context.ts'
import type { Interrupted } from './jobs/jobs.ts'
import type { Loop } from './loops.ts'

export type Feature<C> = {
  readonly handlers: HandlersOf<C>
  readonly loops?: readonly Loop<C>[]
  /**
   * The handlers for jobs that a restart of this peer has interrupted, by kind. A handler is called each second until
   * its job runs again or has ended. A job of a kind without a handler fails, with the advice of node/rpc/job-kinds.ts.
   */
  readonly interruptedJobs?: {
    readonly [K in JobKind]?: (context: C, job: Interrupted) => Routine | void
  }
}

/**
 * Declares state that a feature keeps until its peer stops, and returns its getter. The state is created at its first
 * use. A module-level variable would not do, because all peers of a simulation would share it.
 */
export function memory<T, C extends Pick<Context, 'memories'> = Context>(
  make: (context: C) => T,
): (context: C) => T {
  return (context) => {
    const { memories } = context
    if (!memories.has(make)) memories.set(make, make(context))
    return memories.get(make) as T
  }
}
