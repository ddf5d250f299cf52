/** A request of an operator or a site whose role holds only in a project or at a site, and the form of the rules for it (table.ts). */
import { refuse } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import type { RequestName } from '../../rpc/operations.ts'
import { DEFAULT_PROJECT } from '../../state/access/projects.ts'
import { covers, describeRights, describeScope, type Rights, type Scope } from '../../state/access/rights.ts'
import type { Context } from '../../features/context.ts'

export type Request<P = unknown> = {
  readonly context: Context
  readonly rights: Rights
  readonly method: RequestName
  /** The peer that sent the request, whose site has limited rights. It is undefined if an operator sent the request. */
  readonly from: PeerId | undefined
  /**
   * The request's parameters. A check replaces a name with the id of the object that it has checked, so that the
   * handler cannot resolve the name differently.
   */
  readonly params: P
  /** Ids of the jobs that this operator has started through this peer. */
  readonly started: ReadonlySet<string>
}

/** Refuses a request by throwing a GodwitError. A check that waits is a routine. */
export type Check<P = unknown> = (request: Request<P>) => Routine<unknown> | void

export const deny = (
  { method, rights }: Pick<Request, 'method' | 'rights'>,
  why: string,
  next?: string,
): never =>
  refuse({ code: 'NOT_ALLOWED', what: method, rights: describeRights(rights), why, ...(next && { next }) })

/**
 * Requires that the request's rights cover `scope`.
 * @throws GodwitError NOT_ALLOWED
 */
export function demand(request: Request, scope: Scope, next?: string): void {
  if (!covers(request.rights, scope)) deny(request, `it concerns ${describeScope(scope)}`, next)
}

/** Returns the project of a VM, a spec or a network. */
export const ownerOf = ({ project = DEFAULT_PROJECT }: Scope): string => project

export const hasVm = ({ rights }: Request, vm: Scope): boolean =>
  covers(rights, { project: ownerOf(vm), site: vm.site })
/** Returns whether the rights cover the object's project, regardless of its site. */
export const hasProject = ({ rights }: Request, of: Scope): boolean =>
  covers(rights, { ...rights, project: ownerOf(of) })
/** Returns whether the rights cover the object's site, regardless of its project. */
export const hasSite = ({ rights }: Request, { site }: Scope): boolean => covers(rights, { ...rights, site })

/** Makes a check that refuses the given options, which need a role in the whole mesh. */
export const without =
  <Key extends string>(...keys: Key[]): Check<{ [K in Key]?: unknown }> =>
  (request) => {
    for (const key of keys)
      if (request.params[key]) deny(request, `with ${key} it needs a role in the whole mesh`)
  }

/** Refuses a role that is limited to one project. It guards what all projects of a site share. */
export function allProjects(request: Request): void {
  if (request.rights.project !== undefined) deny(request, 'it concerns all projects')
}

export function demandSite(request: Request, name: string, next?: string): void {
  if (request.rights.site !== undefined) demand(request, { ...request.rights, site: name }, next)
}

export const demandProject = (request: Request, of: Scope, next?: string): void =>
  demand(request, { ...request.rights, project: ownerOf(of) }, next)

export const thisSite: Check = (request) =>
  demandSite(
    request,
    request.context.config.identity.siteName,
    `the same command with a --peer of ${request.rights.site}`,
  )
