/** Operations on VMs (operations.ts). */
import { z } from 'zod'
import { purge, purgesLater } from './deletions.ts'
import { MOVES_AHEAD_MAX, SITE_VMS_MAX } from '../../../protocols/limits.ts'
import { newSpec, vmSpec } from '../../vm/spec/spec-checks.ts'
import { moveForecast, moveWarnings, vmView, withSite } from '../views.ts'
import { interfaceName } from '../../base/config/interface-name.ts'
import {
  earlier,
  supposed,
  awaited,
  bwlimit,
  changesVm,
  checkTexts,
  early,
  flag,
  job,
  listOf,
  named,
  onVm,
  type Rows,
  startsJob,
  typedName,
  undrained,
} from './row.ts'
import { vmName } from '../../vm/spec/spec.ts'
import { protectionInForce } from '../../vm/spec/spec-protection.ts'
import { choiceView } from '../choice-view.ts'

const unmadeDisk = z.object({
  slot: z.number(),
  image: z.string(),
  volume: z.string().optional(),
  isHostRemoved: z.boolean().describe('the host that had the volume was removed from the mesh'),
  kind: z
    .string()
    .describe('added: it can be removed again; initial: of a VM that has never run; else essential'),
})
export type UnmadeDisk = z.infer<typeof unmadeDisk>

const minuteOfDay = z
  .int()
  .min(0)
  .max(24 * 60)

export const bridgeMap = z
  .record(interfaceName, interfaceName)
  .optional()
  .describe('bridges that have another name at the destination, by their name here')

const moveParams = named.extend({
  to: typedName.describe('a peer, a site, or auto'),
  mode: z.enum(['auto', 'live', 'warm', 'cold']).default('auto'),
  after: z
    .array(z.ulid())
    .max(MOVES_AHEAD_MAX)
    .optional()
    .describe('jobs of moves from the same site whose guests change hosts first'),
  bwlimit,
  bridges: bridgeMap,
  window: z
    .strictObject({ from: minuteOfDay, until: minuteOfDay })
    .optional()
    .describe('hours in which the guest changes hosts'),
  cheapestHours: z
    .int()
    .min(1)
    .max(23)
    .optional()
    .describe("instead of a window: so many hours with the lowest prices of the VM's site"),
  pauseMsMax: z
    .int()
    .min(1)
    .max(3_600_000)
    .optional()
    .describe('longest pause of a guest that runs meanwhile'),
  ifBusy: z
    .enum(['wait', 'throttle', 'warm', 'abort'])
    .optional()
    .describe('what happens when it changes its memory faster than the link carries it'),
  checks: checkTexts
    .optional()
    .describe('what has to work at the destination: tcp:PORT, or a command for the shell of the guest'),
  ifCheckFails: z.enum(['return', 'stay']).optional().describe('what the VM does after a failed check'),
  evacuates: typedName
    .optional()
    .describe("the name of the VM's site, if `site.return` is to bring the VM back"),
  returns: z
    .literal(true)
    .optional()
    .describe('the VM goes back to the site `to`, with its old name and bridges'),
  renames: z
    .record(vmName, vmName)
    .optional()
    .describe('with `evacuates`: the names of VMs at the destination, by their names here'),
})

const moveBatch = moveParams.omit({ name: true, after: true }).extend({
  names: z.array(typedName).min(1).max(SITE_VMS_MAX),
  isEager: flag.describe('start all moves at once; their guests change hosts in order'),
})

const siteOrder = moveParams
  .pick({ name: true, mode: true, bwlimit: true, bridges: true })
  .extend({ dryRun: flag })
const siteMoves = {
  answer: z.object({
    site: z.string(),
    vms: z.array(
      z.object({
        id: z.string(),
        name: z.string(),
        site: z.string(),
        as: z.string().describe('its name afterwards'),
      }),
    ),
    clears: z.array(z.string()).describe('VMs of which the limited site may hold replicas again'),
    moves: moveBatch.optional().describe('absent if no VM is to move'),
    job: z
      .string()
      .optional()
      .describe('absent if no peer can keep the plan, so that the caller has to make the moves'),
  }),
  kind: 'site-moves',
  changes: true,
} as const

const forecast = {
  params: moveParams.extend({
    along: z.array(typedName).max(SITE_VMS_MAX).optional().describe('VMs that would move with it'),
    earlier,
    undrained,
  }),
  answer: moveForecast.extend({ supposed }),
  kind: 'move-forecast',
  changes: false,
  ...onVm,
  foundIn: ['mesh', 'site'],
} as const

export const VMS = {
  'vm.list': {
    params: z.strictObject({
      whole: z.boolean().default(true).describe('ask other peers for VMs that their reports leave out'),
      after: z.string().max(256).optional().describe('only those that follow this site/name'),
      limit: z.int().min(1).optional().describe('at most so many'),
    }),
    answer: z.array(vmView),
    kind: 'vm',
    changes: false,
    path: '/v1/vms',
  },
  'vm.show': {
    params: named,
    answer: z.object({
      vm: vmView,
      spec: vmSpec,
      digest: z.string().optional().describe('names this state of the spec, for `vm set --if-digest`'),
      protect: protectionInForce
        .optional()
        .describe(
          "the rule in force: the spec's, with what it inherits from the site's; turned round where the VM has arrived at its replica",
        ),
      networks: z
        .array(z.object({ network: z.string(), address: z.string() }))
        .optional()
        .describe('its address on each network'),
      unmadeDisk: unmadeDisk.optional().describe('a disk whose data its next start needs, and cannot get'),
      brokenRule: z.string().optional().describe('a hard rule that it breaks where it is'),
      work: z
        .object({
          name: z.string(),
          doneBytes: z.number(),
          totalBytes: z.number().describe('0 if not known'),
        })
        .optional()
        .describe('long work of its host on its disks: reading, writing, checking or loading'),
      diskSizesMiB: z
        .array(z.number())
        .optional()
        .describe('of each disk of the spec, also where that has the size of its image'),
    }),
    kind: 'vm-detail',
    changes: false,
    ...onVm,
  },
  'vm.user-data': {
    params: named,
    answer: z.object({ userData: z.string().describe('cloud-init user data, byte for byte') }),
    kind: 'user-data',
    changes: false,
    secret: true,
    ...onVm,
    askers: 'destination',
  },
  'vm.create': {
    params: z.strictObject({
      spec: newSpec,
      host: typedName.optional().describe('the only host that may get it'),
      site: typedName.optional().describe('a site, or auto; absent: that of the host, or of this peer'),
      extendsRule: z.literal(true).optional().describe("the spec's `protect` adds to the rule of its site"),
      start: z.boolean().default(true),
      early,
      dryRun: flag,
      awaited,
      earlier,
    }),
    answer: z.object({
      id: z.string(),
      name: z.string(),
      host: z.string(),
      epoch: z.string(),
      warnings: z.array(z.string()).optional().describe('what delays its start, or disarms another VM'),
      wakes: z.boolean().optional().describe('of a dry run: the host is asleep, and would be woken'),
      site: z.string().optional().describe('if it is another one, or was chosen'),
      downloads: z
        .array(z.object({ name: z.string(), site: z.string(), dataBytes: z.number() }))
        .optional()
        .describe('images that its host fetches from other sites'),
      choice: choiceView.optional(),
      supposed,
    }),
    kind: 'vm-placement',
    changes: true,
    askers: 'site',
  },
  'vm.delete': {
    params: named.extend({
      force: flag.describe('if its host is unreachable, delete the VM without it: the host is gone for good'),
      purge,
    }),
    answer: z.object({
      id: z.string(),
      name: z.string(),
      waitsFor: z.string().describe('the unreachable host that deletes the VM when it is back; or empty'),
      isKept: z.boolean().optional().describe('it can be undeleted'),
      purgesLater,
      withSite,
    }),
    kind: 'vm-deleted',
    ...changesVm,
    isRepeatable: true,
  },
  'vm.delete.plan': {
    params: named.extend({ force: flag }),
    answer: z.object({
      id: z.string(),
      name: z.string(),
      waitsFor: z
        .string()
        .optional()
        .describe('the unreachable host that would delete the VM when it is back'),
      withSite,
    }),
    kind: 'vm-deleted',
    changes: false,
    ...onVm,
  },
  'vm.move-batch': { params: moveBatch, ...startsJob },
  'site.evacuate': {
    params: siteOrder.extend({ to: typedName.describe('a site, or a peer of it') }),
    ...siteMoves,
  },
  'site.return': { params: siteOrder, ...siteMoves },
  'vm.move': {
    params: moveParams.extend({
      assigned: z
        .strictObject({ job: z.ulid(), host: z.string().max(64) })
        .optional()
        .describe('of a step of a plan: only this host starts the job, and only once'),
    }),
    answer: job.extend({ warnings: moveWarnings, choice: choiceView.optional() }),
    kind: 'job-started',
    ...changesVm,
    foundIn: ['mesh', 'site'],
    shownBy: 'godwit job watch',
  },
  'vm.forecast': forecast,
  /** Forecasts a move, and also runs the move's checks against the guest. */
  'vm.rehearse': { ...forecast, reaches: 'guest' },
  'vm.plan': listOf('operation', z.object({ vm: z.string(), operation: z.string(), why: z.string() })),
} as const satisfies Rows
