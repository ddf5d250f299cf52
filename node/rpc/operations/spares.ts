/**
 * The operation that makes the token for a spare host (operations.ts), and the requests of the mesh's leader while the
 * spare replaces a host (peer-questions.ts).
 */
import { z } from 'zod'
import { DROPPED_VMS_MAX, LABELS_MAX, SITE_VMS_MAX } from '../../../protocols/limits.ts'
import { assetViews } from './estates.ts'
import { createdToken, early, flag, named, remoteBytes, type Rows, sponsor, VM_ID } from './row.ts'

const DAY_MS = 86_400_000

const lostVm = z.object({
  name: z.string(),
  how: z
    .enum(['point', 'anew', 'none'])
    .describe('it comes back from a recovery point; its fleet makes it again; the spare does not get it'),
  at: z.string().nullable().describe('of its newest point'),
  lostMs: z.number().nullable().describe('from then until its host was last heard'),
  hasBackups: z.boolean(),
  remoteBytes,
})

export const SPARE_OPERATIONS = {
  'token.create-spare': {
    params: named.extend({
      force: flag,
      early,
      dryRun: flag,
      sponsor,
      // A spare host's join token expires within days, because its list of the data that will be lost is true only at
      // its creation.
      expiryMs: z
        .int()
        .min(1_000)
        .max(7 * DAY_MS)
        .default(3 * DAY_MS),
    }),
    answer: createdToken.extend({
      site: z.string(),
      host: z.string(),
      vms: z.array(lostVm),
      volumes: z.array(z.string()).describe('free ones that the host has'),
      isAlone: z.boolean().describe('no other host of its site can open its secrets'),
      hasNoLog: z.boolean().optional().describe("no peer has its site's log, so its VMs come back as forks"),
      witnessOf: z.array(z.string()).optional().describe('the sites whose witness the spare becomes'),
      inherited: assetViews.describe('the ports, routes and laptops that the spare gets'),
      left: assetViews.describe('what does not follow to the spare'),
      escrow: z.array(z.string()).optional().describe('the sites that pass its secrets to the spare'),
      isRemoved: z.boolean().optional().describe('the host has been removed from the mesh'),
    }),
    kind: 'token-created',
    changes: true,
    foundIn: ['mesh'],
  },
} as const satisfies Rows

const word = z.string().max(64)
const atSite = z.strictObject({ site: word })

export const SPARE_QUESTIONS = {
  /**
   * Asks a peer that has the site's log, or a copy, what the log places on a host. `isLed` means that a leader has
   * confirmed the answer.
   */
  'spare.survey': {
    params: atSite.extend({
      host: word,
      /** VMs that the site should have. The answer lists in `unknown` those of which its log has no trace. */
      sought: z
        .array(z.object({ id: z.string().regex(VM_ID), name: word }))
        .max(DROPPED_VMS_MAX)
        .optional(),
    }),
    answer: z.object({
      isLed: z.boolean(),
      labels: z.record(word, word).refine((all) => Object.keys(all).length <= LABELS_MAX),
      vms: z
        .array(
          z.object({
            id: z.string().regex(VM_ID),
            name: word,
            fleet: word.optional(),
            hasCopies: z.boolean(),
            hasBackups: z.boolean(),
            assets: assetViews,
          }),
        )
        .max(SITE_VMS_MAX),
      volumes: z.array(word),
      unknown: z.array(z.string()).max(DROPPED_VMS_MAX).optional(),
    }),
    askers: 'mesh',
  },
  /**
   * Asks a peer that has the site's log, or a copy, to start a new generation of that log, if a spare has replaced its
   * majority. With `isAnew`, the site's new host starts an empty log, because no peer has a copy.
   */
  'spare.recover': {
    params: atSite.extend({ isAnew: z.boolean().optional() }),
    answer: z.object({}),
    askers: 'mesh',
    changes: true,
  },
} as const
