/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { JOURNALS } from './events/journal-checks.ts'
import { EVENT_LIST } from './events/list.ts'
import { EVENT_NEWS } from './events/since.ts'
import { HISTORY } from './history.ts'
import { LOAD } from './load.ts'
import { STATUS } from './show-problems.ts'
import { CAPACITY } from './capacity.ts'
import { ALERT_TEST } from './test-alert.ts'

export const MONITORING_FEATURE = {
  handlers: {
    ...fromCallbacks(JOURNALS),
    ...fromCallbacks(EVENT_LIST),
    ...fromCallbacks(EVENT_NEWS),
    ...fromCallbacks(HISTORY),
    ...fromCallbacks(LOAD),
    ...fromCallbacks(STATUS),
    ...fromCallbacks(CAPACITY),
    ...fromCallbacks(ALERT_TEST),
  },
} satisfies Feature
