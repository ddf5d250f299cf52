/** Removes from answers what is outside the operator's project or site. */
import type { Answer } from '../../rpc/operations.ts'
import { covers } from '../../state/access/rights.ts'
import { hasProject, hasSite, type Request } from './request.ts'
import { vmsOf } from './vm-checks.ts'

export const those =
  <T>(isOwn: (request: Request, item: T) => boolean) =>
  <Item extends T>(request: Request, items: readonly Item[]): Item[] =>
    items.filter((item) => isOwn(request, item))

const vmIds = (request: Request): Set<unknown> => new Set(vmsOf(request).map(({ id }) => id))

/**
 * Reduces `status` to the operator's scope. The handler has narrowed the problems already, and adds no notes about the
 * whole mesh. An empty list is removed, because clients would say that all is well, although a fault outside the scope
 * may still harm the operator's VMs.
 */
export function status(request: Request, whole: Answer<'status'>): object {
  const { loopFailures: _loops, problems, rootGuests: _guests, ...rest } = whole
  const own = vmsOf(request)
  return {
    ...rest,
    ...(problems.length > 0 && { problems }),
    cutOffFrom: whole.cutOffFrom.filter((site) => hasSite(request, { site })),
    vms: own.length,
    vmsRunning: own.filter(({ state }) => state === 'running').length,
  }
}

export function events(request: Request, all: Answer<'events'>): Answer<'events'> {
  const own = vmIds(request)
  return all.filter(
    ({ params, site, subject }) =>
      covers(request.rights, { site }) || own.has(subject.id) || own.has(params['vm']),
  )
}

export function loads(request: Request, all: Answer<'top'>): Answer<'top'> {
  const own = vmIds(request)
  return all.filter(({ id, site }) => covers(request.rights, { site }) || own.has(id))
}

export function history(request: Request, whole: Answer<'history'>): Answer<'history'> {
  const { peers, sites } = request.context.agreement.mesh.state
  const own = vmIds(request)
  const isOwn = ([id]: [string, unknown]): boolean =>
    own.has(id) || covers(request.rights, { site: sites[peers[id]?.site ?? '']?.name })
  const cut = (all: typeof whole.vms): typeof all => Object.fromEntries(Object.entries(all).filter(isOwn))
  return { ...whole, vms: cut(whole.vms), hosts: cut(whole.hosts) }
}

export function images(request: Request, all: Answer<'image.list'>): Answer<'image.list'> {
  const own = new Set(vmsOf(request).map(({ name, site }) => `${site}/${name}`))
  // Images of other projects are hidden, because a fleet can use any image whose id is known.
  const shown = all.filter(({ project }) => project === undefined || hasProject(request, { project }))
  return shown.map((image) =>
    covers(request.rights, { site: image.site })
      ? image
      : {
          ...image,
          usedBy: image.usedBy.filter((vm) => own.has(`${image.site}/${vm}`)),
          kept: image.kept.length > 0 ? ['in use'] : [],
        },
  )
}

export const ownSites = (
  request: Request,
  whole: { readonly sites: readonly { site: string }[] },
): object => ({
  ...whole,
  sites: those(hasSite)(request, whole.sites),
})
