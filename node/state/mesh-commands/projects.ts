/**
 * Commands that create, change and delete projects (../access/projects.ts). They replace the list of projects instead of
 * changing it, so a dry run needs no deep copy.
 */
import { FLEETS } from '../../../protocols/features.ts'
import { name } from '../../../protocols/ids.ts'
import { PROJECTS_MAX } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { list, oneOf } from '../../../protocols/shape.ts'
import { meshRow } from '../commands.ts'
import type { MeshState } from '../mesh.ts'
import { DEFAULT_PROJECT, projectFields, projectNamed, projectsOf, RESOURCES } from '../access/projects.ts'
import { OPERATOR } from '../access/proposers.ts'

/** The most users of a project that a refused deletion names. */
const NAMED_MAX = 8

export const PROJECT_COMMANDS = {
  'project-create': meshRow(projectFields)({
    level: FLEETS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, project) {
      if (projectNamed(state, project.name))
        return failed({ code: 'NAME_TAKEN', what: 'project', name: project.name })
      if (projectsOf(state).length >= PROJECTS_MAX)
        return failed({ code: 'PROJECTS_FULL', max: PROJECTS_MAX })
      state.projects = [...projectsOf(state), project]
      return ok(undefined)
    },
  }),

  /** Changes a project's quota. Limits that the command neither sets nor lists in `lifted` stay as they are. */
  'project-set': meshRow({ ...projectFields, lifted: list(oneOf(...RESOURCES), RESOURCES.length) })({
    level: FLEETS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, command) {
      const known = projectNamed(state, command.name)
      if (known === undefined) return failed({ code: 'NOT_FOUND', what: 'project', name: command.name })
      const quota = { ...known.quota, ...command.quota }
      for (const resource of command.lifted) delete quota[resource]
      state.projects = projectsOf(state).map((each) => (each.name === known.name ? { ...each, quota } : each))
      return ok(undefined)
    },
  }),

  /**
   * Deletes an unused project. The mesh's log does not know the project's VMs, so the proposer has checked with the
   * sites first.
   */
  'project-delete': meshRow({ name })({
    level: FLEETS,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply(state, { name: project }) {
      const users = Object.entries(ownedBy(state, project)).flatMap(([kind, all]) =>
        all.map((each) => `${kind}/${each}`),
      )
      if (users.length > 0 || project === DEFAULT_PROJECT)
        return failed({ code: 'PROJECT_IN_USE', project, users: users.slice(0, NAMED_MAX), silent: [] })
      state.projects = projectsOf(state).filter((each) => each.name !== project)
      return ok(undefined)
    },
  }),
}

/** Returns the names of a project's fleets, networks and operators in the mesh's state. */
export function ownedBy(
  { fleets, networks, operators }: MeshState,
  project: string,
): Record<'fleets' | 'networks' | 'operators', string[]> {
  const names = <T extends { name: string }>(
    all: Record<string, T> | undefined,
    of: (each: T) => unknown,
  ): string[] =>
    Object.values(all ?? {})
      .flatMap((each) => (of(each) === project ? each.name : []))
      .sort()
  return {
    fleets: names(fleets, (each) => each.project),
    networks: names(networks, (each) => each.project ?? DEFAULT_PROJECT),
    operators: names(operators, (each) => each.rights?.project),
  }
}
