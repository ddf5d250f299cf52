/**
 * Projects, as the mesh's log keeps them and the log of each site copies them. Anything that names no project belongs
 * to `default`.
 */
import { name } from '../../../protocols/ids.ts'
import { NAME_LENGTH_MAX, PROJECTS_MAX, QUOTA_MAX } from '../../../protocols/limits.ts'
import { integer, list, type Of, optional, record } from '../../../protocols/shape.ts'
import { agreedSpec } from '../vm-spec.ts'

export const DEFAULT_PROJECT = 'default'

export const RESOURCES = ['cpus', 'memoryMiB', 'diskMiB'] as const
export type Resources = Record<(typeof RESOURCES)[number], number>

/** The limit on one resource. An absent limit means that the resource is unlimited. */
const limit = optional(integer(0, QUOTA_MAX))
/** A project's quota, which applies at each site separately. */
const quota = record({ cpus: limit, memoryMiB: limit, diskMiB: limit })

export const projectFields = { name, quota }
export const projects = list(record(projectFields), PROJECTS_MAX)
export type Project = Of<typeof projects>[number]

type Log = { readonly projects?: readonly Project[] | undefined }

export const projectsOf = (log: Log): readonly Project[] =>
  log.projects ?? [{ name: DEFAULT_PROJECT, quota: {} }]

export const projectNamed = (log: Log, wanted: string): Project | undefined =>
  projectsOf(log).find((each) => each.name === wanted)

/**
 * Returns the project of a VM's record, a reservation or a recovery point. The validation of log entries does not cover
 * this key of the spec, so its value may be anything.
 */
export function projectOf(vm: { readonly spec: string }): string {
  const { project } = agreedSpec(vm) as { readonly project?: unknown }
  return typeof project === 'string' && project.length <= NAME_LENGTH_MAX ? project : DEFAULT_PROJECT
}

/**
 * Returns the key `project` for a spec or a record. It is omitted for `default`, so that older peers can read the
 * result.
 */
export const inProject = (project = DEFAULT_PROJECT): { project?: string } =>
  project === DEFAULT_PROJECT ? {} : { project }
