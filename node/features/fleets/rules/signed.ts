/** Checks what was signed without the site at hand: revisions and queued commands. A host that names no signers refuses nothing. */
import type { Failure } from '../../../../protocols/errors.ts'
import { type Purpose, whyUnsigned } from '../../../../protocols/signatures.ts'
import type { NodeConfig } from '../../../base/config/node-config.ts'

/** The caller checks all that the value says besides its mesh, and that it is used once. */
export function refusesUnsigned(
  { identity, signers = [] }: Pick<NodeConfig, 'identity' | 'signers'>,
  what: string,
  purpose: Purpose,
  value: { readonly mesh: string },
  signature: string | undefined,
): Failure | undefined {
  if (signers.length === 0) return undefined
  const why = whyUnsigned(signers, purpose, { ...value, mesh: identity.mesh }, signature)
  return why && { code: 'SIGNATURE_NEEDED', what, site: identity.siteName, why }
}
