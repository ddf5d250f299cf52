/** The errors of jobs, whatever work they do. */
import { row } from './row.ts'

export const JOB_ERRORS = {
  JOB_UNWATCHED: row<{ job: string; peer: string; meanwhile: string }>({
    retry: true,
    exit: 5,
    say: (f) => `${f.peer} does not report job ${f.job}; ${f.meanwhile}`,
    next: (f) => `godwit job watch ${f.job}`,
  }),
  JOB_INTERRUPTED: row<{ what: string; peer: string; next: string }>({
    retry: true,
    exit: 1,
    say: (f) => `${f.what} was interrupted by a restart of ${f.peer}`,
    next: (f) => f.next,
  }),
  STEPS_FAILED: row<{ job: string; names: string[]; steps: number; why: string }>({
    retry: false,
    exit: 7,
    say: (f) =>
      `the steps for ${f.names.slice(0, 8).join(', ')} have failed, of ${f.steps} in all; the first: ${f.why}`,
    next: (f) => `godwit job show ${f.job}`,
  }),
}
