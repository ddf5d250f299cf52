/**
 * Operations that any peer can send to a site: for its capacity, its prices, a host for a VM, and the VMs that a drain
 * moved away (operations.ts).
 */
import { z } from 'zod'
import { imageView } from '../views.ts'
import { DISKS_MAX, IMAGE_BYTES_MAX } from '../../../protocols/limits.ts'
import { placement } from '../../vm/spec/spec-placement.ts'
import { IMAGE_ID, named, nothing, type Rows, typedName } from './row.ts'
import { VMS } from './vms.ts'

const figure = (description: string) => z.number().optional().describe(description)

const capacityView = z.object({
  site: z.string(),
  finding: z
    .string()
    .describe('outlook, too-small, unusual, too-large, idle, short-history, more, no-answer or older'),
  name: z.string().describe('of the VM, the host or the site'),
  resource: z
    .string()
    .optional()
    .describe('cpu or memory; disk-sizes: promised to VMs; disk: in use on a host'),
  days: figure('of history that it rests on'),
  usedBytes: z.number().optional(),
  totalBytes: z.number().optional(),
  bytesPerDay: figure('growth; absent while the history is too short'),
  fullInDays: figure('absent unless that is within a year'),
  percent: figure(
    'of the busiest hour; too-small: share of hours with full CPUs; unusual: mean of the last day',
  ),
  usual: z.array(z.number()).optional().describe('lowest and highest daily mean of the week before'),
  size: figure('CPUs, or MiB'),
  suggested: figure('CPUs, or MiB'),
  count: figure('VMs that were not judged, or findings that are left out'),
  next: z.string().optional().describe('the command to type'),
})
export type CapacityView = z.output<typeof capacityView>

export const SITES = {
  capacity: {
    params: z.strictObject({ site: typedName.optional() }),
    answer: z.array(capacityView),
    kind: 'capacity',
    changes: false,
    foundIn: ['mesh'],
  },
  'site.prices': {
    params: z.strictObject({ site: typedName.optional(), hours: z.int().min(1).max(24).default(1) }),
    answer: z.object({
      site: z.string(),
      unit: z.string(),
      window: z
        .string()
        .describe("the cheapest hours in a row that begin within a day, in the site's time zone"),
      startsAt: z.string(),
      price: z.number().describe('mean of those hours'),
      priceNow: z.number().describe('mean of as many hours from the present one on'),
      mean: z.number().describe('of the whole table'),
    }),
    kind: 'site-prices',
    changes: false,
    askers: 'mesh',
  },
  'peer.drained': {
    params: named,
    answer: z.object({
      vms: z.array(
        z.object({
          id: z.string(),
          name: z.string(),
          hostId: z.string().describe('where the drain left it'),
        }),
      ),
      isMoving: z.boolean().describe('a move away from the peer has not ended'),
    }),
    kind: 'drained-vms',
    changes: false,
    askers: 'mesh',
  },
} as const satisfies Rows

const imageBytes = z.int().min(0).max(IMAGE_BYTES_MAX)
const size = z.object({ cpus: z.number(), memoryMiB: z.number(), diskBytes: z.number() })

export const SITE_QUESTIONS = {
  /**
   * Performs `vm.create` for a peer of another site. `images` resolves the spec's image names as the caller's site
   * does, for names that this site lacks.
   */
  'vm.create-here': {
    params: VMS['vm.create'].params.omit({ site: true }).extend({
      name: typedName,
      images: z
        .array(
          z.object({
            name: typedName,
            site: typedName,
            image: z.string().regex(IMAGE_ID),
            bytes: imageBytes,
            dataBytes: imageBytes,
            container: imageView.shape.container,
          }),
        )
        .max(DISKS_MAX),
    }),
    answer: VMS['vm.create'].answer.required({ downloads: true }),
    askers: 'mesh',
    changes: true,
  },
  /**
   * Returns the capacity, preference score and power price of a host of this site, as a candidate for a VM with these
   * rules. `host` is a name or an id.
   */
  'site.offer': {
    params: z.strictObject({
      host: typedName,
      vm: z.string().max(64).optional(),
      rules: placement.optional(),
    }),
    answer: z.object({
      host: z.string().max(64),
      capacity: size,
      held: size,
      arch: z.string().max(16).optional(),
      points: z.number(),
      price: z.object({ unit: z.string().max(32), mean: z.number() }).optional(),
    }),
    askers: 'mesh',
  },
  'capacity.read': { params: nothing, answer: z.array(capacityView), askers: 'mesh' },
} as const
