/**
 * Provides monitoring for operators: the problems of `godwit status`, events, load and its history, capacity, metrics
 * and alerts. Start with show-problems.ts, which collects the facts for the rules in problems/.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { ALERT_DELIVERY, ALERT_WATCH } from './alert-loops.ts'
import { BUNDLE } from './bundle.ts'
import { CAPACITY } from './capacity.ts'
import { HISTORY } from './history.ts'
import { LOAD } from './load.ts'
import { STATUS } from './show-problems.ts'
import { ALERT_TEST } from './test-alert.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...HISTORY,
    ...LOAD,
    ...STATUS,
    ...CAPACITY,
    ...ALERT_TEST,
    ...BUNDLE,
  },
  loops: [ALERT_WATCH, ALERT_DELIVERY],
} satisfies Feature<Context>
