/** Checks of requests that name what the mesh's log has: a site, a peer, a network, a fleet, an operator or a token. */
import { must, ok, type Outcome } from '../../../protocols/outcome.ts'
import { termsOf } from '../../features/fleets/rules/render.ts'
import type { Params } from '../../rpc/operations.ts'
import type { TokenView } from '../../rpc/views.ts'
import { fleetNamed, fleetsOf } from '../../state/mesh-fleets.ts'
import { networksOf } from '../../state/networks.ts'
import { covers, type Scope } from '../../state/rights.ts'
import { findInMesh, findPeer, theOne } from '../../toolkit/lookup.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { showTokens } from '../../features/mesh/show.ts'
import { findSite } from '../../toolkit/old/ask-site.ts'
import { type Check, demand, deny, ownerOf, plain, type Request } from './request.ts'
import { checkSpec } from './vm-checks.ts'

type Named = { name: string }

export const wholeMesh = plain((request) => demand(request, {}))

/** For what the projects of a site share. */
export const allProjects = plain(
  (request) => request.rights.project === undefined || deny(request, 'it concerns all projects'),
)

/** For what spans sites. */
export const allSites = plain(
  (request) => request.rights.site === undefined || deny(request, 'it concerns all sites'),
)

function demandSite(request: Request, name: string, next?: string): void {
  if (request.rights.site !== undefined) demand(request, { ...request.rights, site: name }, next)
}

export const demandProject = (request: Request, of: Scope, next?: string): void =>
  demand(request, { ...request.rights, project: ownerOf(of) }, next)

export const thisSite = plain((request) =>
  demandSite(
    request,
    request.context.config.identity.siteName,
    `the same command with a --peer of ${request.rights.site}`,
  ),
)

export const site = plain<{ site?: string | undefined }>((request) =>
  demandSite(
    request,
    findSite(request.context, request.params.site).name,
    `name your own: --site ${request.rights.site}`,
  ),
)

export const peer = plain<Named>((request) =>
  demandSite(request, must(findPeer(request.context, request.params.name)).site),
)

export const project = plain<Scope>((request) =>
  demandProject(request, request.params, `name your own: --project ${request.rights.project}`),
)

/** It may have been created a moment ago. */
function withFound<T>({ after, context }: Request, look: () => Outcome<T>, run: (found: T) => void): void {
  withCurrent(context, look().ok ? [] : ['mesh'], () => after(run)(look()))
}

export const network: Check<Named> = (request, pass) => {
  const { context, params } = request
  withFound(
    request,
    () => findInMesh('network', params.name, networksOf(context.agreement.mesh.state)),
    (found) => {
      demandProject(request, found)
      params.name = found.id
      pass()
    },
  )
}

export const checkedNetwork: Check<Params<'network.check'>> = (request, pass) => {
  const name = request.params.network ?? deny(request, 'it would search all networks', 'add --network NAME')
  network({ ...request, params: { name } }, pass)
}

export const fleet: Check<Named> = (request, pass) => {
  const {
    context,
    params: { name },
  } = request
  const look = () =>
    theOne(
      'fleet',
      name,
      [fleetsOf(context.agreement.mesh.state).filter((each) => each.name === name)],
      () => name,
    )
  withFound(request, look, (found) => {
    demandProject(request, found)
    pass()
  })
}

/** The mesh's log refuses a revision for a fleet of another project. */
export const fleetIfAny = plain<Named>((request) => {
  const found = fleetNamed(request.context.agreement.mesh.state, request.params.name)
  if (found !== undefined) demandProject(request, found)
})

/** The command repeats its request while the images travel, and a table may have thousands of rows. */
const lastPassed = new WeakMap<Request['rights'], string>()

/** Each site's VM has to be one that the operator could create. */
export const revision: Check<Params<'fleet.publish'>> = (request, pass) => {
  const {
    after,
    context,
    params: { file },
    rights,
  } = request
  if (lastPassed.get(rights) === file.image) return pass()
  context.revisions.read(
    { file, keepers: [] },
    after((read) => {
      for (const name of Object.keys(read.revision.sites))
        checkSpec(request, must(termsOf(read.revision, name)).spec, name)
      lastPassed.set(rights, file.image)
      pass()
    }),
  )
}

/** An admin gives rights only within its own scope. */
export const newOperator = plain<Params<'token.create-operator'>>((request) =>
  demand(request, request.params.rights ?? {}, 'name your own --project and --site'),
)

export const operator: Check<Named & { scope?: Scope | undefined }> = (request, pass) => {
  const { after, context, params } = request
  const look = after(() => {
    const found = must(
      findInMesh('operator', params.name, Object.values(context.agreement.mesh.state.operators ?? {})),
    )
    demand(request, found.rights ?? {})
    if (params.scope !== undefined) demand(request, params.scope)
    params.name = found.id
    pass()
  })
  withCurrent(context, ['mesh'], () => look(ok(undefined)))
}

export const hasToken = (request: Request, { rights }: TokenView): boolean =>
  covers(request.rights, rights ?? {})

export const token: Check<Named> = (request, pass) => {
  const { context, params } = request
  withFound(
    request,
    () => findInMesh('token', params.name, showTokens(context)),
    (found) => {
      demand(request, found.rights ?? {})
      params.name = found.id
      pass()
    },
  )
}
