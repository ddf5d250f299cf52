/** Operations and questions for sites that name signers (node/api/signers/border.ts). */
import { z } from 'zod'
import { SITE_PEERS_MAX } from '../../../protocols/limits.ts'
import { SIGNATURE } from '../../../protocols/signatures.ts'
import { checkTexts, listOf, nothing, type Rows, typedName, VM_ID } from './row.ts'

const id = z.string().min(1).max(64)

/**
 * A demand for a signature. It states that `host`, on behalf of `site`, has refused the request `question` of the peer
 * `asker`.
 */
const challenge = z.strictObject({
  mesh: id,
  site: id,
  host: id,
  asker: id,
  question: id,
  /** The expiry by the host's own monotonic clock, so that no two clocks have to agree. */
  expiresMs: z.int(),
  /** Proves that the host has issued this challenge since its last start. */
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
  /**
   * Presents a signature for a challenge. `method` and `params` (as JSON) come from the operator's command, never from
   * a peer's answer.
   */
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
  /**
   * Asks for permission before a VM moves to a site that names signers, or from a site that has no role at the
   * destination.
   */
  'move.permit': {
    params: z.strictObject({ vm: z.string().regex(VM_ID), name: typedName, checks: checkTexts.optional() }),
    answer: z.unknown(),
    askers: 'mesh',
    changes: true,
  },
  /** Lists the site's hosts, for a host whose copy of the site's log is older than their joining. */
  'site.hosts': {
    params: nothing,
    answer: z.object({ hosts: z.array(id).max(SITE_PEERS_MAX) }),
    askers: 'site',
  },
} as const
