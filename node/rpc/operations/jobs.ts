/** Operations on jobs (operations.ts). */
import { z } from 'zod'
import { jobView } from '../views.ts'
import { flag, listOf, named, nothing, type Rows, typedName } from './row.ts'

export const JOBS = {
  /** Answers when something has changed on a peer, or else after `limitMs`. */
  'changes.wait': {
    params: z.strictObject({
      after: z
        .int()
        .optional()
        .describe('the count of an earlier answer; without it, the answer comes at once'),
      limitMs: z.int().min(0).max(10_000),
      peer: typedName.optional().describe('instead of this peer'),
    }),
    answer: z.object({ count: z.int().describe('of the changes since that peer has started') }),
    kind: 'changes',
    changes: false,
    askers: 'mesh',
  },
  'job.list': { ...listOf('job', jobView), path: '/v1/jobs' },
  'job.list-all': {
    params: nothing,
    answer: z.object({
      jobs: z.array(jobView),
      missing: z.array(z.string()).describe('peers that did not answer'),
      omitted: z.number().describe('old jobs beyond the limit of a list'),
    }),
    kind: 'job-list',
    changes: false,
  },
  'job.show': { params: named, answer: jobView, kind: 'job', changes: false, askers: 'mesh' },
  'job.cancel': {
    params: named.extend({ force: flag }),
    answer: jobView,
    kind: 'job',
    changes: true,
    askers: 'mesh',
  },
} as const satisfies Rows
