/** Decides when a read-modify-write of a spec is retried, because another change came between the read and the `vm.set`. */
import type { Cause } from '../../../protocols/causes.ts'

/** The most attempts of one change. Among concurrent changes, one succeeds in each round. */
export const CONFLICT_ATTEMPTS = 20
export const CONFLICT_PAUSE_MS = 200

/** Whether a failure with this code and cause is a conflict with another change. */
export const isConflict = (code: string, cause: Cause): boolean =>
  code === 'STALE' || cause.code === 'spec-outdated' || cause.code === 'spec-busy'
