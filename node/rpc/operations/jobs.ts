/** Operations on jobs (operations.ts). */
import { z } from 'zod'
import { jobView } from '../views.ts'
import { flag, listOf, named, nothing, type Rows } from './row.ts'

export const JOBS = {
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
