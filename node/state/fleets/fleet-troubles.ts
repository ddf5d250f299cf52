/** Tells which fleets and sites need an operator. Problems and alerts both use these functions, so they agree. */
import type { Cause } from '../../../protocols/causes.ts'

type Fleet = { readonly state: string; readonly since: string | null }
type Site = { readonly state: string; readonly contact: string; readonly cause?: Cause | undefined }

/**
 * How long a failed revision is reported, unless a newer revision follows: long enough for a weekend. It is already
 * withdrawn, and harms no further site.
 */
const FAILED_MS = 3 * 24 * 3_600_000

export const hasStopped = ({ since, state }: Fleet, nowMs: number): boolean =>
  state === 'stalled' || (state === 'failed' && nowMs - Date.parse(since ?? '') < FAILED_MS)

/** Whether a reachable site cannot update. A site that is cut off is reported as a separate problem. */
export const cannotUpdate = ({ contact, state }: Site): boolean =>
  contact === 'reachable' && ['failed', 'stuck', 'blocked'].includes(state)

/** Whether a VM outside the fleet has the name of a VM that the fleet needs at the site, and can be adopted. */
export const hasOutsider = ({ cause, contact, state }: Site): boolean =>
  contact === 'reachable' && state !== 'removed' && cause?.code === 'outside-fleet'

/**
 * Whether a VM of the site has not passed its health checks, while `fleet hold` or a waiting rollout keeps the fleet
 * from replacing the VM's system.
 */
export const hasUnproven = ({ cause, contact, state }: Site): boolean =>
  contact === 'reachable' && state !== 'removed' && cause?.code === 'unproven'
