/** All that the features of a peer see. node/compose.ts makes it. */
import type { Context as OfJobs } from './jobs/context.ts'
import type { Context as OfMonitoring } from './monitoring/context.ts'
import type { Loop } from '../toolkit/loops.ts'

/** Jobs and monitoring see the parts of all other features. */
export type Context = OfJobs &
  OfMonitoring & { readonly loops: { add(rows: readonly Loop<Context>[]): void } }
