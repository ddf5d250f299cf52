/** Decides when a read-modify-write of a spec is retried, because another change came between the read and the `vm.set`. */

/** The most attempts of one change. Among concurrent changes, one succeeds in each round. */
export const CONFLICT_ATTEMPTS = 20
export const CONFLICT_PAUSE_MS = 200

/**
 * Whether a failure is a conflict with another change. Older peers have no error code for conflicts, so their messages
 * are matched.
 */
export const isConflict = (code: string, message: string): boolean =>
  code === 'STALE' || /has changed since it was read|another vm set/.test(message)
