/** Checks of requests that name an object in the mesh's log: a site, a peer, a network, a fleet, an operator or a token. */
import { must } from '../../../protocols/outcome.ts'
import { revisionOf } from '../../features/fleets/rollback.ts'
import type { Routine } from '../../base/routine.ts'
import { revisionsOf } from '../../features/fleets/revisions.ts'
import { termsOf } from '../../features/fleets/rules/render.ts'
import { showTokens } from '../../features/mesh/show.ts'
import type { Params } from '../../rpc/operations.ts'
import type { TokenView } from '../../rpc/views.ts'
import { fleetNamed, fleetsOf } from '../../state/fleets/mesh-fleets.ts'
import { networksOf } from '../../state/networks.ts'
import { covers, type Scope } from '../../state/access/rights.ts'
import { findSite } from '../../toolkit/ask-site.ts'
import { askHere } from '../../toolkit/ask.ts'
import { findCurrent, tryToCatchUp } from '../../toolkit/logs.ts'
import { findInMesh, findPeer, theOne } from '../../toolkit/lookup.ts'
export { allProjects, demandProject, thisSite } from './request.ts'
import { type Check, demand, demandProject, demandSite, deny, type Request } from './request.ts'
import { checkSpec } from './vm-checks.ts'
import { isOfHosts } from '../../features/fleets/rules/host-terms.ts'
import type { Revision } from '../../features/fleets/rules/revision.ts'

type Named = { name: string }

export const wholeMesh = (request: Request): void => demand(request, {})

/** Refuses a role that is limited to one site. It guards requests that span sites. */
export function allSites(request: Request): void {
  if (request.rights.site !== undefined) deny(request, 'it concerns all sites')
}

export const site: Check<{ site?: string | undefined }> = (request) =>
  demandSite(
    request,
    findSite(request.context, request.params.site).name,
    `name your own: --site ${request.rights.site}`,
  )

export const peer: Check<Named> = (request) =>
  demandSite(request, must(findPeer(request.context, request.params.name)).site)

export const project: Check<Scope> = (request) =>
  demandProject(request, request.params, `name your own: --project ${request.rights.project}`)

export function* network(request: Request<Named>): Routine {
  const { context, params } = request
  const look = () => findInMesh('network', params.name, networksOf(context.agreement.mesh.state))
  const found = yield* findCurrent(context, look)
  demandProject(request, found)
  params.name = found.id
}

export function* checkedNetwork(request: Request<Params<'network.check'>>): Routine {
  const name = request.params.network ?? deny(request, 'it would search all networks', 'add --network NAME')
  yield* network({ ...request, params: { name } })
}

export function* fleet(request: Request<Named>): Routine {
  const { context } = request
  const { name } = request.params
  const named = () => fleetsOf(context.agreement.mesh.state).filter((each) => each.name === name)
  const found = yield* findCurrent(context, () => theOne('fleet', name, [named()], () => name))
  demandProject(request, found)
}

/**
 * Checks the project of the named fleet if this peer knows the fleet. That suffices, because the mesh's log refuses a
 * revision for another project's fleet.
 */
export const fleetIfAny: Check<Named> = (request) => {
  const found = fleetNamed(request.context.agreement.mesh.state, request.params.name)
  if (found !== undefined) demandProject(request, found)
}

/**
 * Caches the last revision file that passed the check under each `Rights` object. The command repeats its request while
 * images are transferred, and a fleet's table may have thousands of rows.
 */
const lastPassed = new WeakMap<Request['rights'], string>()

/** Checks a fleet revision: the operator must be allowed to create the VM that it describes for each site. */
export function* revision(request: Request<Params<'fleet.publish'>>): Routine {
  const { context, rights } = request
  const { file } = request.params
  if (lastPassed.get(rights) === file.image) return
  const read = yield* revisionsOf(context).load({ file, keepers: [] })
  checkRevision(request, read.revision)
  lastPassed.set(rights, file.image)
}

/**
 * Checks the revision that a rollback would publish again, as `revision` does. Setting `ifBase` keeps the handler from
 * choosing a different revision.
 */
export function* rollback(request: Request<Params<'fleet.rollback'>>): Routine {
  const { context, params } = request
  const { base, restores } = yield* askHere(context, 'fleet.rollback', { ...params, dryRun: true })
  params.ifBase = base
  if (restores === null) return
  checkRevision(request, yield* revisionOf(context, params.name, restores))
}

function checkRevision(request: Request, read: Revision): void {
  if (isOfHosts(read)) return demand(request, {})
  for (const name of Object.keys(read.sites)) checkSpec(request, must(termsOf(read, name)).spec, name)
}

/** An admin gives rights only within its own scope. */
export const newOperator: Check<Params<'token.create-operator'>> = (request) =>
  demand(request, request.params.rights ?? {}, 'name your own --project and --site')

export function* operator(request: Request<Named & { scope?: Scope | undefined }>): Routine {
  const { context, params } = request
  yield* tryToCatchUp(context, 'mesh')
  const { operators = {} } = context.agreement.mesh.state
  const found = must(findInMesh('operator', params.name, Object.values(operators)))
  demand(request, found.rights ?? {})
  if (params.scope !== undefined) demand(request, params.scope)
  params.name = found.id
}

export const hasToken = (request: Request, { rights }: TokenView): boolean =>
  covers(request.rights, rights ?? {})

export function* token(request: Request<Named>): Routine {
  const { context, params } = request
  const found = yield* findCurrent(context, () => findInMesh('token', params.name, showTokens(context)))
  demand(request, found.rights ?? {})
  params.name = found.id
}
