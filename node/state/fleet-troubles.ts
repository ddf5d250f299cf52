/** Which fleets and sites need an operator. Problems and alerts agree on it. */

type Fleet = { readonly state: string; readonly since: string | null }
type Site = { readonly state: string; readonly contact: string }

/** A failed revision is withdrawn and harms no further site. It is reported over a weekend, or until the next one. */
const FAILED_MS = 3 * 24 * 3_600_000

export const hasStopped = ({ since, state }: Fleet, nowMs: number): boolean =>
  state === 'stalled' || (state === 'failed' && nowMs - Date.parse(since ?? '') < FAILED_MS)

/** A site that is cut off is a problem of its own. */
export const cannotUpdate = ({ contact, state }: Site): boolean =>
  contact === 'reachable' && ['failed', 'stuck', 'blocked'].includes(state)

/** A VM of the site has the name of one that the fleet lacks. Sites of all versions name this command then. */
export const hasOutsider = ({ contact, state, why }: Site & { readonly why: string }): boolean =>
  contact === 'reachable' && state !== 'removed' && why.includes('`godwit fleet adopt')

/** In the report of a site, between the name of a VM and its revision. */
export const UNPROVEN = 'has not passed its checks with revision'

/** Whether a VM of the site has not passed its checks, while a hold or a waiting rollout keeps the fleet from replacing its system. */
export const hasUnproven = ({ contact, state, why }: Site & { readonly why: string }): boolean =>
  contact === 'reachable' && state !== 'removed' && why.includes(UNPROVEN)
