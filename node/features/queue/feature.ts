/**
 * Implements `--queue`: a command for a site that is cut off waits in the mesh's log, and that site's leader carries it
 * out when the site is back. Start with orders.ts, then runner.ts.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { LAST_SEEN } from './last-seen.ts'
import { QUEUE_ORDERS } from './orders.ts'
import type { Context } from './context.ts'
import { QUEUE_EXPIRY, QUEUED_COMMANDS } from './runner.ts'

export const FEATURE = {
  handlers: {
    ...QUEUE_ORDERS,
    ...LAST_SEEN,
  },
  loops: [QUEUED_COMMANDS, QUEUE_EXPIRY],
} satisfies Feature<Context>
