/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { JOB_LIST } from './list.ts'
import { ONE_JOB } from './show-and-cancel.ts'

export const JOBS_FEATURE = {
  handlers: {
    ...fromCallbacks(JOB_LIST),
    ...fromCallbacks(ONE_JOB),
  },
} satisfies Feature
