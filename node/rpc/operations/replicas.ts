/**
 * Operations on the replicas that a peer holds (operations.ts), and the requests that bring it replicas and settings
 * (peer-questions.ts).
 */
import { z } from 'zod'
import { point, step, vmSettings } from '../../../protocols/points.ts'
import { shaped } from './points.ts'
import { IMAGE_ID, listOf, named, type Rows, typedName, VM_ID } from './row.ts'

/** The most images of one recovery point: its disks, their origins, and the state of its machine. */
const POINT_IMAGES_MAX = 256

const replicaView = z.object({
  vm: z.string().describe('id of the VM'),
  name: z.string().describe('of the VM in its newest point'),
  site: z.string().describe('home of the VM'),
  points: z.number(),
  oldest: z.string(),
  newest: z.string(),
})
export type ReplicaView = z.infer<typeof replicaView>

export const REPLICAS = {
  'replica.list': listOf('replica', replicaView),
  /**
   * Deletes replicas, and answers with a summary of them. Without `point` and `beforeMs`, it deletes all replicas of
   * the VM.
   */
  'replica.delete': {
    params: named.extend({
      point: typedName.optional(),
      beforeMs: z.number().min(0).optional().describe('those that are older; the newest stays'),
      dryRun: z.boolean().default(false),
    }),
    answer: replicaView,
    kind: 'replica',
    changes: true,
    isLocal: true,
  },
} as const satisfies Rows

export const REPLICA_QUESTIONS = {
  /**
   * Asks a peer of a site with limited rights to prove that it has the images of a recovery point that it has offered
   * (node/features/points/proofs.ts).
   */
  'point.prove': {
    params: z.strictObject({ images: z.array(z.string().regex(IMAGE_ID)).max(POINT_IMAGES_MAX) }),
    answer: z.object({ proofs: z.array(z.string().max(64)).max(POINT_IMAGES_MAX) }),
    askers: 'mesh',
  },
  /**
   * Offers a recovery point as a replica, and is repeated until the point is stored. `keep` and `everyMs` have the same
   * meaning as for `lifetimeMs` (node/vm/protection/protection.ts).
   */
  'replica.offer': {
    params: z.strictObject({
      vm: z.string().regex(VM_ID),
      host: z.string().max(64),
      point: shaped(point),
      keep: z.string().max(64),
      everyMs: z.int().min(1).optional(),
      /**
       * The deltas that replace the images of some disks. They are not a field of the recovery point, so that a peer of
       * an older release refuses the request.
       */
      step: shaped(step).optional(),
    }),
    answer: z.object({
      isStored: z.boolean(),
      /**
       * Set if the replica's holder cannot apply the offered deltas. It could apply deltas that begin at the recovery
       * point `from`. Without `from`, it needs the whole images.
       */
      refusesStep: z.object({ from: z.ulid().optional() }).optional(),
    }),
    askers: 'home',
  },
  /**
   * Tells the holder of a VM's replicas the VM's newest settings. `behind` is set if the holder keeps others, and is their
   * serial number.
   */
  'replica.settings': {
    params: z.strictObject({
      vm: z.string().regex(VM_ID),
      host: z.string().max(64),
      settings: shaped(vmSettings),
    }),
    answer: z.object({
      behind: z
        .int()
        .min(1)
        .max(2 ** 47)
        .optional(),
    }),
    askers: 'home',
  },
} as const
