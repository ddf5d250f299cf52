/** The record of the key that may sign a recovery of the mesh (docs/internals/decisions/0031-recovery-key.md). */
import { WAYS_BACK } from '../../../protocols/features.ts'
import { peerId } from '../../../protocols/ids.ts'
import { integer, optional, record, since } from '../../../protocols/shape.ts'
import { signerKey } from '../../../protocols/signatures.ts'
import { signedRecovery } from '../../../protocols/successor/messages.ts'

/** The public key, with the peer at which an admin named it, and the time. `sponsor` is that admin, if it is a remote operator. */
export const recoveryKey = since(
  WAYS_BACK,
  optional(record({ key: signerKey, by: peerId, atMs: integer(0, 2 ** 48), sponsor: optional(peerId) })),
)

/** The newest recovery that a recovery key has signed. It stays for the peers that have been away since before it. */
export const successor = since(WAYS_BACK, optional(record(signedRecovery)))
