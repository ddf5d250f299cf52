/** Operations on projects. */
import { z } from 'zod'
import { NAME_LENGTH_MAX, PROJECTS_MAX, QUOTA_MAX, USAGE_VMS_MAX } from '../../../protocols/limits.ts'
import { plainName } from '../../vm/spec/spec-devices.ts'
import { flag, listOf, named, type Rows } from './row.ts'

/**
 * The most rows of usage for one period. It allows for more than PROJECTS_MAX projects, because projects are created
 * and deleted over time.
 */
export const USAGE_ROWS_MAX = USAGE_VMS_MAX + 4 * PROJECTS_MAX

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

const usageView = z.object({
  project: z.string().optional(),
  site: z.string().optional(),
  vm: z.string().optional(),
  id: z.string().optional(),
  vms: amount,
  runningHours: z.number(),
  cpuHours: z.number().describe('virtual CPUs of running guests'),
  busyCpuHours: z.number().describe('time that they took on the CPUs of their hosts'),
  memoryGiBHours: z.number().describe('memory of running guests'),
  diskGiBHours: z.number().describe('sizes of disks, also while their VMs are stopped'),
  receivedBytes: z.number(),
  sentBytes: z.number(),
})
export type UsageView = z.infer<typeof usageView>

const wallMs = amount.max(2 ** 48)
const word = z.string().max(NAME_LENGTH_MAX)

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
  /** Changes a project's quota. Limits that the request does not name stay as they are. */
  'project.set': change,
  'project.delete': { ...shown, params: named.extend({ force: flag, dryRun: flag }), changes: true },
  usage: {
    params: z.strictObject({
      by: z.enum(['project', 'site', 'vm']).default('project'),
      sinceMs: wallMs.default(0),
      untilMs: wallMs.optional(),
      project: plainName.optional(),
      site: plainName.optional(),
    }),
    answer: z.object({
      since: z.string(),
      until: z.string(),
      rows: z.array(usageView),
      missing: names.describe('hosts that did not answer, as site/name'),
    }),
    kind: 'usage',
    changes: false,
  },
} as const satisfies Rows

export const PROJECT_QUESTIONS = {
  /**
   * Returns the project's usage and quota at the answering peer's site. With `awaited`, the peer waits a moment for
   * that quota to arrive.
   */
  'project.here': { params: named.extend({ awaited: quota.optional() }), answer: atSite, askers: 'mesh' },
  /** Returns the resource usage of the answering host's VMs. */
  'usage.read': {
    params: z.strictObject({ sinceMs: wallMs, untilMs: wallMs }),
    answer: z
      .array(z.object({ id: word, name: word, project: word, amounts: z.array(z.number().min(0)).max(32) }))
      .max(USAGE_ROWS_MAX),
    askers: 'mesh',
  },
} as const
