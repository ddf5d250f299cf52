/**
 * Keeps the tokens that a remote operator has made within that operator's present rights. An operator could otherwise
 * make a token in advance, and log in with it after being removed or demoted. The rule begins at level SAFE_DEFAULTS.
 */
import { SAFE_DEFAULTS } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import type { MeshState, ViewerToken } from '../mesh.ts'
import { ALL_RIGHTS, covers, type Rights } from './rights.ts'

/** A token of any kind. Without `rights` it concerns the whole mesh, and without `sponsor` it was made on a host. */
type Sponsored = { readonly sponsor?: PeerId; readonly rights?: Rights }

/** Whether a token was made by an operator who could not make it with the rights that the operator has now. */
export function exceedsSponsor(state: MeshState, { rights, sponsor }: Sponsored, level: number): boolean {
  if (sponsor === undefined || level < SAFE_DEFAULTS) return false
  const operator = state.operators?.[sponsor]
  if (operator === undefined) return true
  const own = operator.rights ?? ALL_RIGHTS
  return own.role !== 'admin' || !covers(own, rights ?? {})
}

/** Returns the tokens that an operator has made, and that are neither used nor revoked. */
export function tokensMadeBy(
  { tokens, viewerTokens = {} }: MeshState,
  operator: PeerId,
): { admitting: MeshState['tokens'][string][]; viewers: ViewerToken[] } {
  return {
    admitting: Object.values(tokens).filter(({ sponsor, state }) => sponsor === operator && state === 'open'),
    viewers: Object.values(viewerTokens).filter(
      ({ isRevoked, sponsor }) => sponsor === operator && !isRevoked,
    ),
  }
}

/**
 * Revokes the tokens that exceed an operator's rights, and lets the others end no later than those rights do. Every
 * command that changes or deletes an operator's record calls this afterwards.
 */
export function confineTokens(state: MeshState, operator: PeerId, level: number): void {
  if (level < SAFE_DEFAULTS) return
  const { admitting, viewers } = tokensMadeBy(state, operator)
  for (const token of admitting) if (exceedsSponsor(state, token, level)) token.state = 'revoked'
  for (const token of viewers) if (exceedsSponsor(state, token, level)) token.isRevoked = true

  // A time of 0 means that rights or tokens never end.
  const endsMs = state.operators?.[operator]?.endsMs
  if (!endsMs) return
  for (const token of [...admitting, ...viewers])
    token.expiresMs = Math.min(token.expiresMs || endsMs, endsMs)
  for (const token of admitting) if (token.operator) token.endsMs = Math.min(token.endsMs || endsMs, endsMs)
}
