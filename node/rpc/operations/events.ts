/** Operations on events and journals (operations.ts). */
import { z } from 'zod'
import { RECENT_EVENTS_MAX } from '../../../protocols/limits.ts'
import { timeOfEvent } from '../../../storage/journal.ts'
import { parsePositions } from '../../base/events/positions.ts'
import { EVENT_LEVELS, eventView, journalCheckView, journalView, newsView } from '../views.ts'
import { flag, listOf, type Rows, typedName } from './row.ts'

const isPosition = (id: string): boolean => (timeOfEvent(id) ?? parsePositions(id)) !== undefined
const name = typedName.optional()

const filters = {
  vm: name.describe('events of this VM'),
  peer: name.describe('events that this peer reports'),
  site: name.describe('events that peers of this site report'),
  level: z.enum(EVENT_LEVELS).default('info').describe('this level and higher ones'),
}

export const EVENTS = {
  events: {
    params: z.strictObject({
      ...filters,
      since: z.iso.datetime({ offset: true }).optional().describe('events from this time on'),
      limit: z.coerce
        .number()
        .int()
        .min(1)
        .max(RECENT_EVENTS_MAX)
        .default(100)
        .describe('the newest so many'),
      after: z
        .string()
        .refine(isPosition, 'must be the id of an event')
        .optional()
        .describe(
          'what this peer has learned of after the event with this id, or with that of a stream; the oldest first',
        ),
      whole: z
        .union([z.boolean(), z.stringbool()])
        .default(false)
        .describe('ask peers of other sites as well'),
    }),
    answer: z.array(eventView),
    kind: 'event',
    changes: false,
    askers: 'mesh',
    path: '/v1/events',
    takesQuery: true,
  },
  /**
   * Returns the events after the given positions in the journals, for a client that follows events
   * (node/features/monitoring/events/since.ts).
   */
  'events.news': {
    params: z.strictObject({
      ...filters,
      limit: z.number().int().min(1).max(RECENT_EVENTS_MAX).default(RECENT_EVENTS_MAX),
      positions: z
        .string()
        .refine((text) => parsePositions(text) !== undefined, 'must be positions')
        .optional(),
      whole: flag,
    }),
    answer: newsView,
    kind: 'events-news',
    changes: false,
    askers: 'mesh',
  },
  'audit.list': listOf('journal', journalView),
  'audit.verify': listOf('journal-check', journalCheckView),
} as const satisfies Rows
