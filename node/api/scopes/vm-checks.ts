/** Checks of requests that name a VM, its recovery points or its jobs, or that bring a spec. */
import { isDeepStrictEqual } from 'node:util'
import { must, type Outcome, refuse } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { findPoint, readPoint } from '../../features/points/catalog.ts'
import { siteAsked } from '../../features/vms/create-away.ts'
import { showVms } from '../../features/vms/list.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import type { Choice } from '../../rpc/operations/points.ts'
import type { JobView, VmView } from '../../rpc/views.ts'
import { homeOf } from '../../state/mesh.ts'
import { networkNamed } from '../../state/networks.ts'
import { projectOf } from '../../state/access/projects.ts'
import { covers } from '../../state/access/rights.ts'
import { askHere } from '../../toolkit/ask.ts'
import { find, findTarget, fullNameOf, splitName } from '../../toolkit/lookup.ts'
import { changeSpec } from '../../vm/spec/changed-spec.ts'
import { copiedSpec } from '../../vm/spec/copied-spec.ts'
import { specChangesFor } from '../../vm/protection/rule-changes.ts'
import { isOfProgram } from '../../vm/runtimes.ts'
import type { NewSpec } from '../../vm/spec/spec.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import {
  type Check,
  demand,
  deny,
  hasProject,
  hasSite,
  hasVm,
  ownerOf,
  type Request,
  without,
} from './request.ts'
import { ofSpec } from './image-checks.ts'
import { ruleInForce } from '../../vm/protection/rule-kinds.ts'

type Named = { name: string }

export const vmsOf = (request: Request): VmView[] =>
  showVms(request.context).filter((each) => hasVm(request, each))

/**
 * Refuses a VM outside the scope, and returns the failure if the VM cannot be shown. A name is resolved among the VMs
 * in scope first. The VM's own site is asked, because the digest that it publishes about its VMs may be minutes old.
 */
function* lookUpVm(request: Request<Named>): Routine<Outcome<Answer<'vm.show'>>> {
  const { context, params } = request
  const own = find('vm', params.name, vmsOf(request), context.config.identity.siteName)
  if (own.ok || own.failure.code === 'AMBIGUOUS') {
    const known = must(own)
    // A name stays a name, because it may have passed to another VM of that site.
    params.name = splitName(params.name).name === known.name ? fullNameOf(known) : known.id
  }
  const shown = yield* attempt(askHere(context, 'vm.show', { name: params.name }))
  if (shown.ok) {
    demand(request, { project: ownerOf(shown.value.spec), site: shown.value.vm.site })
    params.name = shown.value.vm.id
  }
  return shown
}

export function* vm(request: Request<Named>): Routine<Answer<'vm.show'>> {
  return must(yield* lookUpVm(request))
}

export function* vms(request: Request<{ names: string[] }>): Routine {
  const named = request.params.names.map((name) => ({ name }))
  for (const params of named) yield* vm({ ...request, params })
  request.params.names = named.map(({ name }) => name)
}

export function* changedVm(request: Request<Params<'vm.set'>>): Routine {
  const shown = yield* vm(request)
  const { changes } = request.params
  if (Object.hasOwn(changes, 'nics'))
    changes['nics'] = markingLan(request, must(changeSpec(shown.spec, changes)).nics, shown.spec)
  yield* checkChange(request, shown, changes)
}

export function* changedRule(request: Request<Params<'vm.protect'>>): Routine {
  const shown = yield* vm(request)
  yield* checkChange(request, shown, specChangesFor(shown, request.params))
}

function* checkChange(
  request: Request,
  { protect, spec, vm: shown }: Answer<'vm.show'>,
  changes: Params<'vm.set'>['changes'],
): Routine {
  const changed = must(changeSpec(spec, changes))
  checkSpec(request, changed, shown.site, { ...spec, protect })
  // Backup rules may not be dropped, whether they are the VM's own or come from its site's rule.
  const ofSite = protect?.backups?.filter(({ to }) => !spec.protect?.backups?.some((own) => own.to === to))
  const { backups: kept = [] } = ruleInForce(changed.protect, { backups: ofSite })
  if (protect?.backups?.some((rule) => !kept.some((each) => isDeepStrictEqual(each, rule))))
    deny(request, 'a rule for backups stays with the VM')
  yield* ofSpec({ ...request, params: { spec: changed, site: shown.site } }, spec)
}

export const newHere: Check<Params<'vm.create-here'>> = (request) => {
  const { context, params } = request
  params.spec.nics = markingLan(request, params.spec.nics)
  checkSpec(request, params.spec, context.config.identity.siteName)
}

/**
 * Returns the NICs on the LAN that the request may have only with a host's permission. A guest there can forge ARP and
 * DHCP, so only the site's own admins need none. The NICs that such an admin has given the VM may stay.
 */
function needingPermission(
  { context, from, rights }: Request,
  nics: NewSpec['nics'],
  before?: NewSpec,
): NewSpec['nics'] {
  const { peers, sites } = context.agreement.mesh.state
  const site = peers[from ?? '']?.site ?? ''
  const isOfLimitedSite = site !== context.config.identity.site && sites[site]?.limits !== undefined
  if (rights.project === undefined && !isOfLimitedSite) return []
  const free = (all: NewSpec['nics'] = []) =>
    all.filter(({ byPermission, kind }) => kind === 'lan' && !byPermission)
  return free(nics).slice(free(before?.nics).length)
}

function markingLan(request: Request, nics: NewSpec['nics'], before?: NewSpec): NewSpec['nics'] {
  const marked = needingPermission(request, nics, before)
  return nics.map((nic) => (marked.includes(nic) ? { ...nic, byPermission: true } : nic))
}

/**
 * Refuses the option `assigned` from operators. Peers may use it, because a peer that carries out a plan of several
 * moves assigns the job of each move.
 */
export const unassigned: Check<Params<'vm.move'>> = (request) =>
  request.from === undefined ? without('assigned')(request) : undefined

export const newVm: Check<Pick<Params<'vm.create'>, 'host' | 'site' | 'spec'>> = (request) => {
  const { context, params } = request
  const away = siteAsked(context, params)
  params.spec.nics = markingLan(request, params.spec.nics)
  checkSpec(
    request,
    params.spec,
    away === 'auto' ? undefined : (away?.name ?? context.config.identity.siteName),
  )
}

/**
 * Refuses a spec that reaches outside the request's scope.
 * @param before The VM's previous spec. Its settings may stay, because an operator with wider rights made them.
 */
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
  if (needingPermission(request, spec.nics, before).length > 0)
    deny(request, "a NIC on the LAN needs its host's permission", 'write `byPermission: true` into that NIC')
  if (rights.project !== undefined && before === undefined && isOfProgram(spec))
    deny(request, 'the settings of a driver program may name any workload of a host')
  const isNew = (rule: object): boolean =>
    !before?.protect?.backups?.some((each) => isDeepStrictEqual(each, rule))
  if (spec.protect?.backups?.some(isNew))
    deny(request, 'a rule for backups uses the folders and keys of a host')
  if (rights.site !== undefined && spec.placement?.otherSites && !before?.placement?.otherSites)
    deny(request, 'placement.otherSites lets the VM leave the site')
  if (
    (rights.site ?? rights.project) !== undefined &&
    spec.failover === 'site' &&
    before?.failover !== 'site'
  )
    deny(request, 'failover: site lets another site take the VM, whatever its quotas are')
}

/** Refuses a destination outside the operator's site. That includes `auto`, which may choose another site. */
export function checkTarget(request: Request, to: string | undefined): void {
  const { context, rights } = request
  if (rights.site === undefined || to === undefined) return
  const site =
    to === 'auto' ? undefined : context.agreement.mesh.state.sites[must(findTarget(context, to)).site]?.name
  if (!hasSite(request, { site }))
    deny(request, `${to} may lead out of the site`, `name ${rights.site} or one of its hosts`)
}

export const target: Check<{ to: string }> = (request) => checkTarget(request, request.params.to)

function* chosenPoint({ context, params }: Request<Named>, choice: Choice): Routine<Point> {
  return yield* readPoint(context, yield* findPoint(context, params.name, choice))
}

/**
 * Checks access to a VM's recovery points, and returns the VM if it can be shown. For a VM that was deleted or whose
 * site does not answer, the project comes from its newest point.
 */
export function* points(request: Request<Named>): Routine<Answer<'vm.show'> | undefined> {
  const shown = yield* lookUpVm(request)
  if (shown.ok) return shown.value
  const newest = yield* chosenPoint(request, {})
  const { state } = request.context.agreement.mesh
  demand(request, { project: projectOf(newest), site: state.sites[homeOf(state, newest.vm).site]?.name })
  request.params.name = newest.vm
  return undefined
}

/** Checks access to one recovery point. A point that was taken while the VM was in another project is refused. */
export function* point(request: Request<Named & Pick<Params<'point.show'>, 'atMs' | 'point'>>): Routine {
  yield* points(request)
  const chosen = yield* chosenPoint(request, request.params)
  demand(request, { ...request.rights, project: projectOf(chosen) })
}

/** Checks a restore, including the NICs in the recovery point, which the restored VM gets. */
export function* restored(request: Request<Params<'vm.restore'>>): Routine {
  const { spec, vm: shown } = yield* vm(request)
  const { nics, project } = specOf(yield* chosenPoint(request, request.params))
  checkSpec(request, { ...spec, nics, project }, shown.site, spec)
}

/**
 * Checks the spec of a clone at the site where it is made: on the VM's host, or on this peer if that host is
 * unreachable.
 */
export function* copied(request: Request<Params<'vm.copy'>>): Routine {
  const { context, params } = request
  const shown = yield* points(request)
  const isReachable = shown !== undefined && context.observation.liveness.reaches(shown.vm.hostId)
  const site = isReachable ? shown.vm.site : context.config.identity.siteName
  const isOfPoint = (params.point ?? params.atMs) !== undefined
  const spec = isOfPoint ? specOf(yield* chosenPoint(request, params)) : shown?.spec
  if (spec === undefined) refuse({ code: 'NOT_FOUND', what: 'vm', name: params.name })
  checkSpec(request, copiedSpec(spec, params.as, params.isolated), site, { ...spec, nics: [] })
}

const JOBS_OF_VMS: ReadonlySet<JobView['kind']> = new Set([
  'move',
  'snapshot',
  'restore',
  'copy',
  'export',
  'failover',
])

/**
 * Returns the jobs within the request's scope. A job records only its VM's name, so a job that is older than the VM
 * belongs to an earlier VM of that name.
 */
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

export function* job(request: Request<Named>): Routine {
  const { context, params } = request
  const shown = yield* askHere(context, 'job.show', { name: params.name })
  params.name = ownJob(request, shown).id
}
