/** The flags that say where an operator's role holds, and for how long. */
import { parseDuration } from '../../base/duration.ts'
import type { Scope } from '../../state/access/rights.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'

/** The flags that limit a role's scope. Each command adds the third such flag, `--site`, itself. */
export const SCOPE_FLAGS = [
  { flags: '--project <name>', summary: 'the role holds for this project only', complete: 'project' },
  { flags: '--mesh', summary: 'the role holds for the whole mesh' },
] as const

/** Returns the scope that --project, --site or --mesh gives, or undefined if none of these flags is set. */
export function scopeOf(session: Session): Scope | undefined {
  const project = session.text('project')
  const site = session.text('site')
  if ((project ?? site) === undefined) return session.has('mesh') ? {} : undefined
  return session.has('mesh') ? usage('--mesh excludes --project and --site') : { project, site }
}

export const FOR = {
  flags: '--for <duration>',
  summary: "the operator's rights end after this time, such as 90d; or ever",
} as const

/** Returns the duration of --for in milliseconds, or 0 if the rights never expire. */
export function lifetimeOf(session: Session): number | undefined {
  const typed = session.text('for')
  if (typed === undefined) return undefined
  return typed === 'ever'
    ? 0
    : parseDuration(typed) || usage(`--for ${typed}: write a duration such as 12h or 90d, or ever`)
}
