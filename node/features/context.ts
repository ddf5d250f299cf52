/** All that the features of a peer see. node/compose.ts makes it. */
import type { Context as OfJobs } from './jobs/context.ts'
import type { Context as OfMonitoring } from './monitoring/context.ts'

/** These two use all other features. */
export type Context = OfJobs & OfMonitoring
