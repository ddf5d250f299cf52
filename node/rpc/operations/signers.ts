/** Operations and questions for sites that name signers (node/api/signers/border.ts). */
import { z } from 'zod'
import { SITE_PEERS_MAX } from '../../../protocols/limits.ts'
import { SIGNATURE } from '../../../protocols/signatures.ts'
import { checkTexts, listOf, nothing, type Rows, typedName, VM_ID } from './row.ts'

const id = z.string().min(1).max(64)

/** `host` has refused `question` of `asker`, on behalf of `site`. */
const challenge = z.strictObject({
  mesh: id,
  site: id,
  host: id,
  asker: id,
  question: id,
  /** By the boot clock of the host, so no two clocks have to agree. */
  expiresMs: z.int(),
  /** Proves that the host has said this since its last start. */
  tag: id,
})
export type Challenge = z.infer<typeof challenge>

const signerView = z.object({
  site: z.string(),
  fingerprint: z.string().describe('as ssh-keygen -l prints it'),
  key: z.string(),
  missingOn: z.array(z.string()).describe('hosts of the site that do not name it'),
})
export type SignerView = z.infer<typeof signerView>

export const SIGNERS = {
  'signer.list': listOf('signer', signerView),
  /** `method` and `params`, as JSON, are those of the command: nothing that a peer says takes their place. */
  'signature.present': {
    params: z.strictObject({
      order: challenge.extend({ method: id, params: z.string(), nonce: id }),
      signature: z.string().regex(SIGNATURE),
    }),
    answer: z.object({}),
    kind: 'signature',
    changes: true,
    askers: 'mesh',
  },
} as const satisfies Rows

export const SIGNER_QUESTIONS = {
  /** Before a VM moves to a site that names signers, or from one that has no role there. */
  'move.permit': {
    params: z.strictObject({ vm: z.string().regex(VM_ID), name: typedName, checks: checkTexts.optional() }),
    answer: z.unknown(),
    askers: 'mesh',
    changes: true,
  },
  /** For a host whose copy of the site's log is from before others joined. */
  'site.hosts': {
    params: nothing,
    answer: z.object({ hosts: z.array(id).max(SITE_PEERS_MAX) }),
    askers: 'site',
  },
} as const
