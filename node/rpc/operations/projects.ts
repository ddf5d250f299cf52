/** Operations on projects. */
import { z } from 'zod'
import { QUOTA_MAX } from '../../../protocols/limits.ts'
import { plainName } from '../../vm/spec-devices.ts'
import { flag, listOf, named, type Rows } from './row.ts'

const amount = z.int().min(0)
const limit = amount.max(QUOTA_MAX).nullable().describe('at each site; null: no limit')
const quota = z.object({ cpus: limit, memoryMiB: limit, diskMiB: limit })
const names = z.array(z.string())

const projectView = z.object({ name: z.string(), quota, fleets: names, networks: names, operators: names })
export type ProjectView = z.infer<typeof projectView>

const atSite = z.object({
  vms: amount,
  used: z.object({ cpus: amount, memoryMiB: amount, diskMiB: amount }),
  quota: quota.optional().describe("in the site's log; absent while that lacks the project"),
})

const projectDetail = projectView.extend({
  sites: z.array(atSite.extend({ site: z.string() })).describe('those at which it has VMs'),
  silent: names.describe('sites that did not answer'),
  behind: names.describe('sites that answered, and do not have this quota yet'),
})
export type ProjectDetail = z.infer<typeof projectDetail>

const shown = { answer: projectDetail, kind: 'project-detail', foundIn: ['mesh'] } as const
const change = {
  ...shown,
  params: z.strictObject({ name: plainName, quota: quota.partial().strict().default({}), dryRun: flag }),
  changes: true,
} as const

export const PROJECT_OPERATIONS = {
  'project.list': listOf('project', projectView),
  'project.show': { ...shown, params: named, changes: false },
  'project.create': change,
  /** A limit that it does not name stays. */
  'project.set': change,
  'project.delete': { ...shown, params: named.extend({ force: flag, dryRun: flag }), changes: true },
} as const satisfies Rows

export const PROJECT_QUESTIONS = {
  /** What the project has at this site. `awaited`: the answer waits a moment for this quota. */
  'project.here': { params: named.extend({ awaited: quota.optional() }), answer: atSite, askers: 'mesh' },
} as const
