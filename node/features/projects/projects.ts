/** `project create`, `set`, `list`, `show` and `delete`. */
import { isDeepStrictEqual } from 'node:util'
import { FLEETS } from '../../../protocols/features.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import { compare } from '../../base/collections.ts'
import { until } from '../../base/tasks.ts'
import { answering } from '../../rpc/call.ts'
import type { CallOfCb, Params } from '../../rpc/operations.ts'
import type { ProjectDetail, ProjectView } from '../../rpc/operations/projects.ts'
import { ownedBy } from '../../state/mesh-commands/projects.ts'
import { applyMesh, type MeshCommand } from '../../state/mesh-machine.ts'
import type { MeshState } from '../../state/mesh.ts'
import { type Project, projectNamed, projectsOf, RESOURCES } from '../../state/projects.ts'
import { freeVolumesOf, membersOf, totalOf } from '../../state/quotas.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { askEachSite } from '../../toolkit/old/ask-site.ts'

/** A site can be cut off as soon as the command has ended, so it waits this long for the site's log to have the quota. */
const COPY_MS = 8_000
/** In a refusal. */
const NAMED_MAX = 8

export const PROJECT_HANDLERS = {
  'project.list'({ agreement: { mesh } }, { done }) {
    done(
      ok(
        projectsOf(mesh.state)
          .map(({ name }) => showProject(mesh.state, name))
          .sort((a, b) => compare(a.name, b.name)),
      ),
    )
  },

  'project.show': (context, { params, done }) =>
    withSites(context, showProject(context.agreement.mesh.state, params.name), false, (detail) =>
      done(ok(detail)),
    ),

  'project.create'(context, call) {
    const { name, quota } = call.params
    change(context, { kind: 'project-create', name, quota: limitsIn(quota) }, call)
  },

  'project.set'(context, call) {
    const { name, quota } = call.params
    const lifted = RESOURCES.filter((resource) => quota[resource] === null)
    change(context, { kind: 'project-set', name, quota: limitsIn(quota), lifted }, call)
  },

  'project.delete'(context, { params: { dryRun, force, name }, done }) {
    const { agreement, ports } = context
    const command = { kind: 'project-delete', name } as const
    ifAccepted(context, command, done, () =>
      withSites(context, showProject(agreement.mesh.state, name), false, (detail) => {
        const users = detail.sites
          .slice(0, NAMED_MAX)
          .map(({ site, vms }) => `${vms > 0 ? 'VMs' : 'volumes'} at ${site}`)
        const silent = force ? [] : detail.silent.slice(0, NAMED_MAX)
        if (users.length + silent.length > 0)
          return done(failed({ code: 'PROJECT_IN_USE', project: name, users, silent }))
        if (dryRun) return done(ok(detail))
        agreement.proposeMesh(command, (outcome) => {
          if (outcome.ok) ports.events.record('project-deleted', { project: name })
          done(outcome.ok ? ok(detail) : outcome)
        })
      }),
    )
  },

  'project.here'(context, { params: { awaited, name }, done }) {
    const { agreement, ports } = context
    const quota = (): ProjectView['quota'] | undefined => {
      const project = projectNamed(agreement.site.state, name)
      return project && showQuota(project)
    }
    const answer = (): void => {
      const members = [...membersOf(agreement.site.state, name).values()]
      const used = totalOf(members)
      for (const { sizeMiB } of freeVolumesOf(agreement.site.state, name)) used.diskMiB += sizeMiB
      done(ok({ vms: members.length, used, quota: quota() }))
    }
    if (awaited === undefined) withCurrent(context, ['site'], answer)
    else until(ports.clock, COPY_MS, () => isDeepStrictEqual(quota(), awaited), answer)
  },
} satisfies HandlersCb

function change(
  context: Context,
  command: MeshCommand,
  { params: { dryRun, name }, done }: CallOfCb<'project.create' | 'project.set'>,
): void {
  ifAccepted(context, command, done, (next) => {
    const shown = showProject(next, name)
    if (dryRun) return withSites(context, shown, false, (detail) => done(ok({ ...detail, behind: [] })))
    context.agreement.proposeMesh(command, (outcome) => {
      if (!outcome.ok) return done(outcome)
      const quota = RESOURCES.map((each) => `${each} ${shown.quota[each] ?? 'unlimited'}`).join(', ')
      context.ports.events.record('project-set', { project: name, quota })
      withSites(context, shown, true, (detail) => done(ok(detail)))
    })
  })
}

/** Tries the command on a copy of the mesh's state, which `run` gets. */
function ifAccepted(
  context: Context,
  command: MeshCommand,
  done: Done<never>,
  run: (next: MeshState) => void,
): void {
  const { mesh } = context.agreement
  withCurrent(context, ['mesh'], () =>
    answering(done, () => {
      const [off, next] = [mesh.lacks(FLEETS), { ...mesh.state }]
      must(off === undefined ? applyMesh(next, command) : failed(off))
      run(next)
    }),
  )
}

function withSites(
  context: Context,
  shown: ProjectView,
  waits: boolean,
  done: (detail: ProjectDetail) => void,
): void {
  const { name, quota } = shown
  const question = ['project.here', { name, ...(waits && { awaited: quota }) }] as const
  askEachSite(context, question, waits ? { timeoutMs: COPY_MS + 2_000 } : {}, (answers, silent) =>
    done({
      ...shown,
      sites: answers.flatMap(({ answer, site }) =>
        answer.vms + answer.used.diskMiB > 0 ? { site, ...answer } : [],
      ),
      silent,
      behind: answers.flatMap(({ answer, site }) => (isDeepStrictEqual(answer.quota, quota) ? [] : site)),
    }),
  )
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
