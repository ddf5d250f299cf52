/** Tells which fleets and sites need an operator. Problems and alerts both use these functions, so they agree. */

type Fleet = { readonly state: string; readonly since: string | null }
type Site = { readonly state: string; readonly contact: string }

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

/**
 * Whether a VM outside the fleet has the name of a VM that the fleet needs at the site. Sites of all releases then
 * mention `godwit fleet adopt` in their report.
 */
export const hasOutsider = ({ contact, state, why }: Site & { readonly why: string }): boolean =>
  contact === 'reachable' && state !== 'removed' && why.includes('`godwit fleet adopt')

/**
 * The words that stand between a VM's name and its revision in a site's report, by which `hasUnproven` recognizes the
 * report.
 */
export const UNPROVEN = 'has not passed its checks with revision'

/** Whether a VM of the site has not passed its checks, while a hold or a waiting rollout keeps the fleet from replacing its system. */
export const hasUnproven = ({ contact, state, why }: Site & { readonly why: string }): boolean =>
  contact === 'reachable' && state !== 'removed' && why.includes(UNPROVEN)
