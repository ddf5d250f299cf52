/** Operations on a fleet at one site, and what that site's leader asks its hosts. */
import { z } from 'zod'
import {
  CHECK_LENGTH_MAX,
  CHECKS_MAX,
  DISKS_MAX,
  IMAGE_BYTES_MAX,
  SOURCES_MAX,
} from '../../../protocols/limits.ts'
import { life } from './vm-access.ts'
import { flag, IMAGE_ID, named, type Rows, typedName, VM_ID } from './row.ts'

const atSite = named.extend({ site: typedName.optional().describe("this peer's site when absent") })

/** A host's download of the images of a fleet. */
const download = z.object({
  host: z.string(),
  doneBytes: z.number(),
  totalBytes: z.number(),
  wireBytes: z.number().describe('bytes sent and received'),
  sources: z.number().describe('peers that send data'),
})

const fleetSite = z.object({
  name: z.string(),
  site: z.string(),
  revision: z.number().describe('the oldest that one of its VMs has; 0: none'),
  target: z.number(),
  state: z.string(),
  why: z.string(),
  failed: z.string().describe('the last revision that has failed here, and why'),
  vms: z.array(
    z.object({
      id: z.string(),
      name: z.string(),
      revision: z.number(),
      phase: z.string(),
      wanted: z.string(),
    }),
  ),
  changes: z.array(
    z.object({
      vm: z.string(),
      key: z.string(),
      site: z.unknown().describe('the value that counts; null: absent'),
      files: z.unknown(),
      conflict: z.boolean().describe('the files have changed this key since'),
    }),
  ),
  downloads: z.array(download).optional().describe('on request: of the hosts that have answered'),
})
export type FleetSite = z.infer<typeof fleetSite>

export const FLEET_SITE_OPERATIONS = {
  'fleet.site': {
    params: atSite.extend({ downloads: z.literal(true).optional() }),
    answer: fleetSite,
    kind: 'fleet-site',
    changes: false,
    askers: 'mesh',
  },
  'fleet.order': {
    params: atSite.extend({
      order: z.enum(['hold', 'resume', 'reset', 'recreate', 'adopt', 'take-back', 'release']),
      dryRun: flag,
    }),
    answer: fleetSite,
    kind: 'fleet-site',
    changes: true,
    askers: 'mesh',
  },
} as const satisfies Rows

const vm = z.strictObject({ name: z.string().regex(VM_ID) })
const disks = z
  .array(z.object({ image: z.string().regex(IMAGE_ID), bytes: z.int().min(0).max(IMAGE_BYTES_MAX) }))
  .max(DISKS_MAX)

const hostProgress = z.object({
  state: z.enum(['blocked', 'fetching', 'ready', 'updating', 'baking', 'passed', 'kept', 'failed']),
  why: z.string().max(300).optional(),
  revision: z.number(),
  /** Whether the host is trying out a revision of its fleet, or uses something other than its last stable revision. */
  isUnkept: z.boolean().optional(),
  /** Whether the host must restart its peer to keep the fleet revision that it is trying out. */
  holdsLevel: z.boolean().optional(),
})
export type HostProgress = z.infer<typeof hostProgress>

/**
 * The requests of a site's leader to its hosts. The first three start work that may take hours, and are repeated until
 * it is done.
 */
export const FLEET_SITE_QUESTIONS = {
  'fleet.fetch': {
    params: named.extend({
      images: disks,
      holders: z.array(typedName).max(SOURCES_MAX),
      isNext: z.boolean(),
    }),
    answer: z.object({ isDone: z.boolean() }),
    askers: 'site',
  },
  'fleet.downloads': { params: named, answer: z.array(download), askers: 'site' },
  /** Drives a host's update to a revision of the fleet of hosts. Revision 0 means the host's last stable revision. */
  'fleet.host': {
    params: named.extend({ revision: z.int().min(0), order: z.enum(['begin', 'keep']).optional() }),
    answer: hostProgress,
    askers: 'site',
  },
  'fleet.point': {
    params: vm,
    answer: z.object({ disks: disks.optional(), hasSign: z.boolean().optional() }),
    askers: 'site',
  },
  /**
   * Runs a VM's rollout checks. `why` in the answer is empty if the checks pass, and absent while the result is
   * unknown.
   */
  'fleet.check': {
    params: vm.extend({
      checks: z.array(z.string().max(CHECK_LENGTH_MAX)).max(2 * CHECKS_MAX),
      renewal: z.string().max(26).optional(),
    }),
    answer: z.object({
      why: z.string().max(300).optional(),
      renewed: z.string().max(26).optional(),
      unfetched: z.string().max(26).optional(),
      saved: disks.optional(),
      life: life.optional(),
      label: z.object({ revision: z.int(), renewal: z.string().max(26) }).optional(),
    }),
    askers: 'site',
  },
} as const
