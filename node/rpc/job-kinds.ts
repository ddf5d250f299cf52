/** The kinds of jobs. */
import type { JobView } from './views.ts'

export type JobKind = JobView['kind']
