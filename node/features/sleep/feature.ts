/**
 * Powers hosts off, and wakes them when their site needs them. orders.ts writes an order into the site's log, and watch.ts acts on it:
 * the host leaves by departure.ts, and its neighbours wake it by signals.ts.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { SLEEP_ORDERS } from './orders.ts'
import type { Context } from './context.ts'
import { SLEEP_LOOPS } from './watch.ts'

export const FEATURE = {
  handlers: SLEEP_ORDERS,
  loops: SLEEP_LOOPS,
} satisfies Feature<Context>
