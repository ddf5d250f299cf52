/**
 * Serves events and the audit of journals; start with list.ts. Other peers request events, so this feature loads
 * without the rest of monitoring.
 */
import type { Feature } from '../../../toolkit/feature.ts'
import type { Context } from '../context.ts'
import { JOURNALS } from './journal-checks.ts'
import { EVENT_LIST } from './list.ts'
import { EVENT_NEWS } from './since.ts'

export const FEATURE = { handlers: { ...JOURNALS, ...EVENT_LIST, ...EVENT_NEWS } } satisfies Feature<Context>
