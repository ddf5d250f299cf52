/** What an operator at another machine may do: a role, in the whole mesh or only in a project, at a site, or both. */
import { FLEETS } from '../../protocols/features.ts'
import { name } from '../../protocols/ids.ts'
import { type Of, oneOf, optional, record, since } from '../../protocols/shape.ts'

/** Each may do all that those before it may. */
export const ROLES = ['viewer', 'operator', 'admin'] as const

const shape = record({ role: oneOf(...ROLES), project: optional(name), site: optional(name) })
export type Rights = Of<typeof shape>
/** Absent: ALL_RIGHTS. */
export const rights = since(FLEETS, optional(shape))
export const ALL_RIGHTS: Rights = { role: 'admin' }

/** By names. Absent: all projects, all sites. */
export type Scope = { readonly project?: string | undefined; readonly site?: string | undefined }

export const covers = (own: Scope, { project, site }: Scope): boolean =>
  (own.project ?? project) === project && (own.site ?? site) === site

/** The field of a command. Older peers know only operators with all rights, so those have none. */
export const withRights = (given = ALL_RIGHTS): { rights?: Rights } =>
  given.role === 'admin' && covers(given, {}) ? {} : { rights: given }

export const describeScope = ({ project, site }: Scope): string =>
  [project && `project ${project}`, site && `site ${site}`].filter(Boolean).join(' at ') || 'the whole mesh'

export const describeRights = (given: Rights): string => `${given.role} of ${describeScope(given)}`
