/**
 * What operators watch: the problems of `godwit status`, events, load and its history, capacity, metrics and alerts.
 * Start with show-problems.ts, which collects the facts for the rules in problems/, and with events/list.ts.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { CAPACITY } from './capacity.ts'
import { JOURNALS } from './events/journal-checks.ts'
import { EVENT_LIST } from './events/list.ts'
import { EVENT_NEWS } from './events/since.ts'
import { HISTORY } from './history.ts'
import { LOAD } from './load.ts'
import { STATUS } from './show-problems.ts'
import { ALERT_TEST } from './test-alert.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...JOURNALS,
    ...EVENT_LIST,
    ...EVENT_NEWS,
    ...HISTORY,
    ...LOAD,
    ...STATUS,
    ...CAPACITY,
    ...ALERT_TEST,
  },
} satisfies Feature<Context>
