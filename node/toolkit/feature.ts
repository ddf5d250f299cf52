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
   * What becomes of a job that a restart of this peer has interrupted. It is called each second until the job runs again or has ended.
   * A kind without a row has failed, with the advice of node/rpc/job-kinds.ts.
   */
  readonly interruptedJobs?: {
    readonly [K in JobKind]?: (context: C, job: Interrupted) => Routine | void
  }
}

/**
 * State that a feature keeps until its peer stops. It is made at its first use. A variable of a module would not do, because all peers
 * of a simulation share it.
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
