/** Operations and peer requests for commands that are queued for an unreachable site (operations.ts, peer-questions.ts). */
import { z } from 'zod'
import { DISKS_MAX, NAME_LENGTH_MAX } from '../../../protocols/limits.ts'
import { SIGNATURE } from '../../../protocols/signatures.ts'
import { jobView } from '../views.ts'
import { flag, named, type Rows, typedName } from './row.ts'
import { envelope } from './secrets.ts'
import { SITE_QUESTIONS } from './sites.ts'
import { VMS } from './vms.ts'

const name = z.string().min(1).max(NAME_LENGTH_MAX)
const version = z.string().min(1).max(26)
const detail = VMS['vm.show'].answer
const { images } = SITE_QUESTIONS['vm.create-here'].params.shape

export const QUEUE_OPERATIONS = {
  /** Returns the facts that the CLI needs to queue a command for a VM. */
  'queue.look': {
    params: named.extend({
      images: z.array(typedName).max(DISKS_MAX).optional().describe('of a VM that is to be created'),
      ifQueued: flag.describe('ask no other peer unless commands wait for the VM'),
    }),
    answer: z.object({
      waiting: z
        .object({
          mesh: z.string(),
          id: z.string().describe('for the next command'),
          site: z.string(),
          vm: z.string(),
          seen: version.describe('the version for which that command holds'),
          detail: detail.optional().describe('the VM as it was last seen; absent before its creation'),
          jobs: z.array(jobView).describe('the commands that wait for it'),
          images,
        })
        .optional()
        .describe('absent: its site answers, and nothing waits for the VM'),
    }),
    kind: 'queue',
    changes: false,
  },
  'queue.add': {
    params: z.strictObject({
      mesh: z.string().max(26),
      id: z.ulid(),
      site: name,
      vm: name,
      seen: version,
      method: z.enum(['vm.create', 'vm.start', 'vm.stop', 'vm.set', 'vm.delete']),
      params: z
        .record(z.string().max(64), z.unknown())
        .describe('of that operation, without the name of the VM'),
      images: images.optional(),
      sealed: envelope.optional().describe('the user data of a new VM'),
      expiresMs: z
        .int()
        .min(0)
        .max(2 ** 48),
      project: name.describe('the site refuses the command if the VM is of another'),
      signature: z.string().regex(SIGNATURE).optional().describe('of all that is above'),
      dryRun: flag,
    }),
    answer: jobView,
    kind: 'job',
    changes: true,
  },
} as const satisfies Rows

export const QUEUE_QUESTIONS = {
  /** Returns a VM from the answering peer's copy of another site's log. Fails if the peer has no such copy. */
  'queue.seen': {
    params: z.strictObject({ site: name, vm: typedName }),
    answer: z.object({
      generation: z.number(),
      index: z.number(),
      found: z.object({ version, detail }).optional(),
    }),
    askers: 'mesh',
  },
} as const
