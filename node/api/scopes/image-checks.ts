/** Checks of requests that name an image. All projects share images, except the disks of an imported VM. */
import { attempt, type Routine } from '../../base/routine.ts'
import { imagesNamed } from '../../features/images/catalog.ts'
import type { Params } from '../../rpc/operations.ts'
import { isLimited } from '../../state/access/site-rights.ts'
import { askHere } from '../../toolkit/ask.ts'
import type { NewSpec } from '../../vm/spec/spec.ts'
import { allProjects, type Check, demandProject, deny, thisSite, type Request } from './request.ts'

type Named = { name: string }

/**
 * Refuses an image that belongs to another project.
 * @param site The site where the image will be used. Each site resolves a name in its own catalog first, so the name is
 * checked both there and here.
 */
function* check(request: Request, typed: string, site?: string): Routine {
  if (request.rights.project === undefined) return
  for (const name of site === undefined || typed.includes('/') ? [typed] : [typed, `${site}/${typed}`]) {
    const found = yield* attempt(askHere(request.context, 'image.search', { name }))
    if (found.ok && found.value.project !== undefined) demandProject(request, found.value)
  }
}

export const named: Check<Named> = (request) => check(request, request.params.name)

export function* ofVolume(request: Request<Params<'volume.create'>>): Routine {
  const { image, site } = request.params
  if (image !== undefined) yield* check(request, image, site)
}

type Placed = { spec: NewSpec; site?: string | undefined }

/**
 * Checks the images of a spec's disks.
 * @param before The VM's previous spec, whose images may stay without a check.
 */
export function* ofSpec(request: Request<Placed>, before?: NewSpec): Routine {
  const { site, spec } = request.params
  for (const { image } of spec.disks)
    if (image !== undefined && !before?.disks.some((disk) => disk.image === image))
      yield* check(request, image, site)
}

const known = ({ context, params }: Request<Named>) =>
  imagesNamed(context.agreement.site.state.images, params.name)[0]

/**
 * Checks an import. With `replace`, an operator may overwrite only an image that was imported into the operator's
 * project.
 */
export const imported: Check<Params<'image.import'>> = (request) => {
  // An image can be read from inside a guest, so an import would leak what the host's loopback serves.
  request.params.isRemoteOnly = true
  const { project, replace } = request.params
  const earlier = known(request)
  if (project !== undefined) demandProject(request, { project })
  if (!replace || earlier === undefined) return
  if (earlier.project === undefined) deny(request, 'with replace it needs a role in the whole mesh')
  demandProject(request, earlier)
}

export const removed: Check<Named> = (request) => {
  const found = known(request)
  if (found?.project === undefined) allProjects(request)
  else demandProject(request, found)
}

/**
 * Checks access to this site's image catalog. A trusted site shares its catalog, and a limited site requires a role at
 * the site.
 */
export const catalog: Check = (request) => {
  const { agreement, config } = request.context
  return isLimited(agreement.mesh.state, config.identity.site) ? thisSite(request) : undefined
}
