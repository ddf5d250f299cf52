/** Operations on the mesh's recovery key, and on the addresses at which this peer looks for others (operations.ts). */
import { z } from 'zod'
import { SIGNER_KEY } from '../../../protocols/signatures.ts'
import { flag, nothing, type Rows, sponsor, typedName } from './row.ts'

const keyView = z.object({
  fingerprint: z.string(),
  key: z.string().describe('the public key, as OpenSSH writes it'),
  by: z.string().describe('the peer at which the key was named'),
  at: z.string(),
})
export type RecoveryKeyView = z.infer<typeof keyView>

const ofKey = { answer: keyView, kind: 'recovery-key' } as const

export const RECOVERY_KEY = {
  'recovery-key.show': { ...ofKey, params: nothing, changes: false },
  'recovery-key.set': {
    ...ofKey,
    params: z.strictObject({
      key: z.string().regex(SIGNER_KEY).describe('the second word of an OpenSSH public key'),
      dryRun: flag,
      sponsor,
    }),
    changes: true,
  },
  'recovery-key.revoke': { ...ofKey, params: z.strictObject({ dryRun: flag }), changes: true },
  'peer.address': {
    params: z.strictObject({ name: typedName, address: typedName, dryRun: flag }),
    answer: z.object({
      peer: z.string(),
      address: z.string(),
      answers: z
        .enum(['peer', 'successor', 'nobody', 'unknown'])
        .describe('who answers now; a successor holds the recovery key, and a dry run does not ask'),
      wasConnected: z
        .boolean()
        .optional()
        .describe('the peer was connected before, so the address was not tested'),
    }),
    kind: 'peer-address',
    changes: true,
  },
} as const satisfies Rows
