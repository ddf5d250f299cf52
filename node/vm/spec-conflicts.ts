/** When a change that builds on a spec is made again, because another change came between its read and its `vm.set`. */

/** Of changes that meet, one succeeds in each round. */
export const CONFLICT_ATTEMPTS = 20
export const CONFLICT_PAUSE_MS = 200

/** Older peers have no code for these, and word them alike. */
export const isConflict = (code: string, message: string): boolean =>
  code === 'STALE' || /has changed since it was read|another vm set/.test(message)
