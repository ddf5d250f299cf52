/** Handles `project create`, `set`, `list`, `show` and `delete`. */
import { isDeepStrictEqual } from 'node:util'
import { must, refuse } from '../../../protocols/outcome.ts'
import { compare } from '../../base/collections.ts'
import { poll, type Routine } from '../../base/routine.ts'
import type { Params } from '../../rpc/operations.ts'
import type { ProjectDetail, ProjectView } from '../../rpc/operations/projects.ts'
import { ownedBy } from '../../state/mesh-commands/projects.ts'
import { applyMesh, type MeshCommand } from '../../state/mesh-machine.ts'
import type { MeshState } from '../../state/mesh.ts'
import { type Project, projectNamed, projectsOf, RESOURCES } from '../../state/access/projects.ts'
import { freeVolumesOf, membersOf, totalOf } from '../../state/access/quotas.ts'
import { askEachSite } from '../../toolkit/ask-site.ts'
import { changeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import type { Context, Handlers } from './context.ts'

/**
 * The time that a command waits for each site's log to have the new quota, because a site may be cut off as soon as the
 * command has ended.
 */
const COPY_MS = 8_000
/** The most sites that a refusal names. */
const NAMED_MAX = 8

export const PROJECT_HANDLERS = {
  'project.list': ({ agreement: { mesh } }) =>
    projectsOf(mesh.state)
      .map(({ name }) => showProject(mesh.state, name))
      .sort((a, b) => compare(a.name, b.name)),

  'project.show': (context, { params }) =>
    gatherDetail(context, showProject(context.agreement.mesh.state, params.name)),

  'project.create': (context, { params: { dryRun, name, quota } }) =>
    change(context, { kind: 'project-create', name, quota: limitsIn(quota) }, dryRun),

  *'project.set'(context, { params: { dryRun, name, quota } }) {
    const lifted = RESOURCES.filter((resource) => quota[resource] === null)
    return yield* change(context, { kind: 'project-set', name, quota: limitsIn(quota), lifted }, dryRun)
  },

  *'project.delete'(context, { params: { dryRun, force, name } }) {
    const command = { kind: 'project-delete', name } as const
    yield* rehearse(context, command)
    const detail = yield* gatherDetail(context, showProject(context.agreement.mesh.state, name))
    const users = detail.sites
      .slice(0, NAMED_MAX)
      .map(({ site, vms }) => `${vms > 0 ? 'VMs' : 'volumes'} at ${site}`)
    const silent = force ? [] : detail.silent.slice(0, NAMED_MAX)
    if (users.length + silent.length > 0) refuse({ code: 'PROJECT_IN_USE', project: name, users, silent })
    yield* changeMesh(context, command, dryRun)
    if (dryRun) return detail
    context.ports.events.record('project-deleted', { project: name })
    return detail
  },

  *'project.here'(context, { params: { awaited, name } }) {
    const { agreement } = context
    const quota = (): ProjectView['quota'] | undefined => {
      const project = projectNamed(agreement.site.state, name)
      return project && showQuota(project)
    }
    if (awaited === undefined) yield* tryToCatchUp(context, 'site')
    else yield* poll(COPY_MS, () => isDeepStrictEqual(quota(), awaited))
    const members = [...membersOf(agreement.site.state, name).values()]
    const used = totalOf(members)
    for (const { sizeMiB } of freeVolumesOf(agreement.site.state, name)) used.diskMiB += sizeMiB
    return { vms: members.length, used, quota: quota() }
  },
} satisfies Handlers

type QuotaCommand = Extract<MeshCommand, { kind: 'project-create' | 'project-set' }>

function* change(context: Context, command: QuotaCommand, dryRun: boolean): Routine<ProjectDetail> {
  const shown = showProject(yield* rehearse(context, command), command.name)
  yield* changeMesh(context, command, dryRun)
  if (dryRun) return { ...(yield* gatherDetail(context, shown)), behind: [] }
  const quota = RESOURCES.map((each) => `${each} ${shown.quota[each] ?? 'unlimited'}`).join(', ')
  context.ports.events.record('project-set', { project: command.name, quota })
  return yield* gatherDetail(context, shown, true)
}

/** Returns the mesh's state as it would be after the command, or fails as the log would. */
function* rehearse(context: Context, command: MeshCommand): Routine<MeshState> {
  const { mesh } = context.agreement
  yield* tryToCatchUp(context, 'mesh')
  const next = { ...mesh.state }
  must(applyMesh(next, command))
  return next
}

/**
 * Asks each site what the project uses there. With `awaitsQuota` a site answers only once its log has the quota that is
 * given in `shown`.
 */
function* gatherDetail(context: Context, shown: ProjectView, awaitsQuota = false): Routine<ProjectDetail> {
  const { name, quota } = shown
  const params = { name, ...(awaitsQuota && { awaited: quota }) }
  const terms = awaitsQuota ? { timeoutMs: COPY_MS + 2_000 } : {}
  const { answers, silent } = yield* askEachSite(context, 'project.here', params, terms)
  return {
    ...shown,
    sites: answers.flatMap(({ answer, site }) =>
      answer.vms + answer.used.diskMiB > 0 ? { site, ...answer } : [],
    ),
    silent,
    behind: answers.flatMap(({ answer, site }) => (isDeepStrictEqual(answer.quota, quota) ? [] : site)),
  }
}

/** @throws GodwitError NOT_FOUND */
function showProject(mesh: MeshState, name: string): ProjectView {
  const project = projectNamed(mesh, name) ?? refuse({ code: 'NOT_FOUND', what: 'project', name })
  return { name, quota: showQuota(project), ...ownedBy(mesh, name) }
}

const showQuota = ({ quota }: Project): ProjectView['quota'] => ({
  cpus: null,
  memoryMiB: null,
  diskMiB: null,
  ...quota,
})

const limitsIn = (quota: Params<'project.set'>['quota']): Project['quota'] =>
  Object.fromEntries(Object.entries(quota).filter(([, limit]) => typeof limit === 'number'))
