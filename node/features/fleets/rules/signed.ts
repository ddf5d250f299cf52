/**
 * Verifies the signatures of revisions and queued commands, which are signed without contact to the site. A host with
 * no configured signers accepts everything.
 */
import type { Failure } from '../../../../protocols/errors.ts'
import { type Purpose, whyUnsigned } from '../../../../protocols/signatures.ts'
import type { NodeConfig } from '../../../base/config/node-config.ts'

/**
 * Returns a failure if the value lacks a valid signature for this mesh. The caller must check all other fields of the
 * value, and that the value is used only once.
 */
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
