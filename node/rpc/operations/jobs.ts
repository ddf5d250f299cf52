/** Operations on jobs (operations.ts). */
import { z } from 'zod'
import { jobView } from '../views.ts'
import { named, nothing, type Rows } from './row.ts'

export const JOBS = {
  'job.list': {
    params: nothing,
    answer: z.array(jobView),
    kind: 'job',
    changes: false,
    path: '/v1/jobs',
  },
  'job.show': { params: named, answer: jobView, kind: 'job', changes: false, askers: 'mesh' },
  'job.cancel': {
    params: named.extend({ force: z.boolean().default(false) }),
    answer: jobView,
    kind: 'job',
    changes: true,
    askers: 'mesh',
  },
} as const satisfies Rows
