/** Operations that put a host to sleep and wake it (operations.ts), and what peers ask each other for that (peer-questions.ts). */
import { z } from 'zod'
import { IMAGE_BYTES_MAX, STEP_TEXT_MAX } from '../../../protocols/limits.ts'
import { point } from '../../../protocols/points.ts'
import { card } from '../../state/sleep.ts'
import { shaped } from './points.ts'
import { flag, IMAGE_ID, named, nothing, type Rows } from './row.ts'

const order = named.extend({
  dryRun: flag,
  step: z.ulid().optional().describe('the id of its job as the step of a plan; such a sleep moves no VM'),
  why: z.string().max(STEP_TEXT_MAX).optional().describe('for the journal'),
})

const sleepView = z.object({
  job: z.string().describe('empty for a dry run'),
  peer: z.string(),
  site: z.string(),
  steps: z.array(z.string()).describe('what the job does'),
})
export type SleepView = z.infer<typeof sleepView>

const changesHost = {
  answer: sleepView,
  kind: 'sleep-plan',
  changes: true,
  askers: 'mesh',
  foundIn: ['mesh'],
  shownBy: 'godwit peer show',
} as const
const peer = z.string().max(64)

export const SLEEP = {
  'peer.sleep': { params: order.extend({ test: flag }), ...changesHost },
  'peer.wake': { params: order, ...changesHost },
} as const satisfies Rows

export const SLEEP_QUESTIONS = {
  /** Asks a peer by which means it could wake a host that has this NIC. */
  'sleep.means': {
    params: z.strictObject({ card: shaped(card).optional() }),
    answer: z.object({ byPacket: z.boolean(), byHook: z.boolean() }),
    askers: 'site',
  },
  /** Sends Wake-on-LAN packets to the NIC that the site's log has for the host, and runs the answering peer's wake hook. */
  'sleep.signal': {
    params: z.strictObject({ host: peer }),
    answer: z.object({ fault: z.string().optional() }),
    askers: 'site',
  },
  /** Asks a peer that was woken whether it is ready to take VMs. */
  'sleep.back': { params: nothing, answer: z.object({ isReady: z.boolean() }), askers: 'site' },
  /**
   * Takes over an image or a recovery point from a host that goes to sleep. The host repeats the request until the data
   * is stored.
   */
  'sleep.inherit': {
    params: z.strictObject({
      from: peer,
      what: z.union([
        z.strictObject({ image: z.string().regex(IMAGE_ID), bytes: z.int().min(0).max(IMAGE_BYTES_MAX) }),
        z.strictObject({
          point: shaped(point),
          role: z.enum(['own', 'replica']),
          keepMs: z
            .int()
            .min(0)
            .max(2 ** 52)
            .optional(),
        }),
      ]),
    }),
    answer: z.object({ isStored: z.boolean() }),
    askers: 'site',
  },
} as const
