/** Checks of requests that name a VM, its points or its jobs, or that bring a spec. */
import { isDeepStrictEqual } from 'node:util'
import { must } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import type { Choice } from '../../rpc/operations/points.ts'
import type { JobView, VmView } from '../../rpc/views.ts'
import { homeOf } from '../../state/mesh.ts'
import { networkNamed } from '../../state/networks.ts'
import { projectOf } from '../../state/projects.ts'
import { covers } from '../../state/rights.ts'
import { changeSpec } from '../../vm/changed-spec.ts'
import { copiedSpec } from '../../vm/copied-spec.ts'
import type { NewSpec, VmSpec } from '../../vm/spec.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { find, findTarget } from '../../toolkit/lookup.ts'
import { choose, findPointsCb, readPointCb } from '../../features/points/catalog.ts'
import { siteAsked } from '../../features/vms/create-away.ts'
import { showVms } from '../../features/vms/list.ts'
import {
  type Check,
  demand,
  deny,
  hasProject,
  hasSite,
  hasVm,
  inTurn,
  ownerOf,
  plain,
  type Request,
} from './request.ts'
import { isOfProgram } from '../../vm/runtimes.ts'

type Named = { name: string }

export const vmsOf = (request: Request): VmView[] =>
  showVms(request.context).filter((each) => hasVm(request, each))

/** A name means a VM of the scope first. Its site is asked, because a digest may be minutes old. */
function withVm(
  request: Request<Named>,
  run: (shown: Answer<'vm.show'>) => void,
  ifMissing?: () => void,
): void {
  const { after, context, params } = request
  const own = find('vm', params.name, vmsOf(request), context.config.identity.siteName)
  if (own.ok || own.failure.code === 'AMBIGUOUS') params.name = must(own).id
  const look = after((shown: Answer<'vm.show'>) => {
    demand(request, { project: ownerOf(shown.spec), site: shown.vm.site })
    params.name = shown.vm.id
    run(shown)
  })
  context.rpc.callLocal('vm.show', { name: params.name }, (shown) =>
    shown.ok || ifMissing === undefined ? look(shown) : ifMissing(),
  )
}

export const vm: Check<Named> = withVm

export const vms: Check<{ names: string[] }> = (request, pass) => {
  const named = request.params.names.map((name) => ({ name }))
  inTurn(
    request,
    named.map(
      (params): Check =>
        (_, next) =>
          withVm({ ...request, params }, next),
    ),
    () => {
      request.params.names = named.map(({ name }) => name)
      pass()
    },
  )
}

export const changedVm: Check<Params<'vm.set'>> = (request, pass) =>
  withVm(request, ({ protect, spec, vm: { site } }) => {
    checkSpec(request, must(changeSpec(spec, request.params.changes)), site, { ...spec, protect })
    pass()
  })

export const newVm = plain<Pick<Params<'vm.create'>, 'host' | 'site' | 'spec'>>((request) => {
  const { context, params } = request
  const away = siteAsked(context, params)
  checkSpec(
    request,
    params.spec,
    away === 'auto' ? undefined : (away?.name ?? context.config.identity.siteName),
  )
})

/** @param before What it has may stay: an operator with wider rights gave it. */
export function checkSpec(request: Request, spec: NewSpec, site: string | undefined, before?: NewSpec): void {
  const { context, rights } = request
  const flags = [
    !hasProject(request, spec) && `--project ${rights.project}`,
    !hasSite(request, { site }) && `--site ${rights.site}`,
  ]
  demand(
    request,
    { project: ownerOf(spec), site },
    before ? undefined : `name your own: ${flags.filter(Boolean).join(' ')}`,
  )
  for (const { network: name } of spec.nics) {
    if (name === undefined || before?.nics.some(({ network }) => network === name)) continue
    const network =
      networkNamed(context.agreement.mesh.state, name) ?? refuse({ code: 'NOT_FOUND', what: 'network', name })
    if (!hasProject(request, network)) deny(request, `network ${name} belongs to project ${ownerOf(network)}`)
  }
  if (rights.project !== undefined && before === undefined && isOfProgram(spec))
    deny(request, 'the settings of a driver program may name any workload of a host')
  const isNew = (rule: object): boolean =>
    !before?.protect?.backups?.some((each) => isDeepStrictEqual(each, rule))
  if (spec.protect?.backups?.some(isNew))
    deny(request, 'a rule for backups uses the folders and keys of a host')
  if (rights.site !== undefined && spec.placement?.otherSites && !before?.placement?.otherSites)
    deny(request, 'placement.otherSites lets the VM leave the site')
}

/** `auto` may choose another site. */
export function checkTarget(request: Request, to: string | undefined): void {
  const { context, rights } = request
  if (rights.site === undefined || to === undefined) return
  const site =
    to === 'auto' ? undefined : context.agreement.mesh.state.sites[must(findTarget(context, to)).site]?.name
  if (!hasSite(request, { site }))
    deny(request, `${to} may lead out of the site`, `name ${rights.site} or one of its hosts`)
}

export const target = plain<{ to: string }>((request) => checkTarget(request, request.params.to))

function withPoint(
  { after, context, params }: Request<Named>,
  choice: Choice,
  run: (point: Point) => void,
): void {
  findPointsCb(
    context,
    params.name,
    false,
    after((found) => readPointCb(context, must(choose(found, choice)), after(run))),
  )
}

/** A VM that was deleted, or whose site is silent, belongs where its newest point says. */
function withOwner(request: Request<Named>, run: (shown?: Answer<'vm.show'>) => void): void {
  withVm(request, run, () =>
    withPoint(request, {}, (newest) => {
      const { state } = request.context.agreement.mesh
      demand(request, { project: projectOf(newest), site: state.sites[homeOf(state, newest.vm).site]?.name })
      request.params.name = newest.vm
      run()
    }),
  )
}

export const points: Check<Named> = withOwner

/** A point from the VM's time in another project stays closed. */
export const point: Check<Named & Pick<Params<'point.show'>, 'atMs' | 'point'>> = (request, pass) =>
  withOwner(request, () =>
    withPoint(request, request.params, (chosen) => {
      demand(request, { ...request.rights, project: projectOf(chosen) })
      pass()
    }),
  )

/** It gets the cards that it had then. */
export const restored: Check<Params<'vm.restore'>> = (request, pass) =>
  withVm(request, ({ spec, vm: { site } }) =>
    withPoint(request, request.params, (chosen) => {
      const { nics, project } = specOf(chosen)
      checkSpec(request, { ...spec, nics, project }, site, spec)
      pass()
    }),
  )

/** The copy is made at the VM's host, or here if that is out of reach. */
export const copied: Check<Params<'vm.copy'>> = (request, pass) =>
  withOwner(request, (shown) => {
    const { context, params } = request
    const site =
      shown && context.observation.liveness.reaches(shown.vm.hostId)
        ? shown.vm.site
        : context.config.identity.siteName
    const look = (spec: VmSpec): void => {
      checkSpec(request, copiedSpec(spec, params.as, params.isolated), site, { ...spec, nics: [] })
      pass()
    }
    if ((params.point ?? params.atMs) !== undefined)
      withPoint(request, params, (chosen) => look(specOf(chosen)))
    else look(shown?.spec ?? refuse({ code: 'NOT_FOUND', what: 'vm', name: params.name }))
  })

const JOBS_OF_VMS: ReadonlySet<JobView['kind']> = new Set([
  'move',
  'snapshot',
  'restore',
  'copy',
  'export',
  'failover',
])

/** A job has only the name of its VM, so one that is older than the VM is another's. */
export function jobsIn(request: Request, all: readonly JobView[]): JobView[] {
  const { context, rights, started } = request
  const own = Map.groupBy(vmsOf(request), ({ name }) => name)
  return all.filter(
    ({ id, kind, result, site = context.config.identity.siteName, startedAt, state, subject, toSite }) => {
      if (kind === 'queued') return covers(rights, { project: String(result['project']), site })
      const isOf = (each: VmView): boolean =>
        each.job === id ||
        (each.createdAt <= startedAt && each.site === (state === 'done' ? (toSite ?? site) : site))
      return (
        started.has(id) || covers(rights, { site }) || (JOBS_OF_VMS.has(kind) && own.get(subject)?.some(isOf))
      )
    },
  )
}

export const ownJob = (request: Request, shown: JobView): JobView =>
  jobsIn(request, [shown])[0] ?? deny(request, 'it concerns a job of others')

export const job: Check<Named> = (request, pass) => {
  const { after, context, params } = request
  context.rpc.callLocal(
    'job.show',
    { name: params.name },
    after((shown) => {
      params.name = ownJob(request, shown).id
      pass()
    }),
  )
}
