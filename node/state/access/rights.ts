/**
 * The rights of a remote operator: a role, which applies in the whole mesh, or is limited to a project, a site, or
 * both.
 */
import { FLEETS } from '../../../protocols/features.ts'
import { name } from '../../../protocols/ids.ts'
import { type Of, oneOf, optional, record, since } from '../../../protocols/shape.ts'

/** The roles. Each role may do everything that the roles before it may. */
export const ROLES = ['viewer', 'operator', 'admin'] as const

const shape = record({ role: oneOf(...ROLES), project: optional(name), site: optional(name) })
export type Rights = Of<typeof shape>
/** The field with an operator's rights. If it is absent, the operator has ALL_RIGHTS. */
export const rights = since(FLEETS, optional(shape))
export const ALL_RIGHTS: Rights = { role: 'admin' }

/** The names of a project and a site. An absent name means all projects, or all sites. */
export type Scope = { readonly project?: string | undefined; readonly site?: string | undefined }

export const covers = (own: Scope, { project, site }: Scope): boolean =>
  (own.project ?? project) === project && (own.site ?? site) === site

/**
 * Returns the field `rights` for a command. It is omitted for an operator with all rights, the only kind that older
 * peers know.
 */
export const withRights = (given = ALL_RIGHTS): { rights?: Rights } =>
  given.role === 'admin' && covers(given, {}) ? {} : { rights: given }

export const describeScope = ({ project, site }: Scope): string =>
  [project && `project ${project}`, site && `site ${site}`].filter(Boolean).join(' at ') || 'the whole mesh'

export const describeRights = (given: Rights): string => `${given.role} of ${describeScope(given)}`
