/**
 * Lists, shows and cancels the jobs of the whole mesh; start at show-and-cancel.ts.
 * The runner of jobs and their records are in node/toolkit/jobs/.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { CHANGES } from './changes.ts'
import { JOB_LIST } from './list.ts'
import { ONE_JOB } from './show-and-cancel.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...CHANGES,
    ...JOB_LIST,
    ...ONE_JOB,
  },
} satisfies Feature<Context>
