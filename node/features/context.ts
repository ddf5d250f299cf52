/** Defines the combined context of all features of a peer, which node/compose.ts creates. */
import type { Context as OfDeletions } from './deletions/context.ts'
import type { Context as OfJobs } from './jobs/context.ts'
import type { Context as OfMonitoring } from './monitoring/context.ts'
import type { Loop } from '../toolkit/loops.ts'

/** These contexts already include the parts of all other features. */
export type Context = OfDeletions &
  OfJobs &
  OfMonitoring & { readonly loops: { add(rows: readonly Loop<Context>[]): void } }
