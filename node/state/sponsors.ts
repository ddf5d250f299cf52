/** Traces which peer or operator has admitted which, for the removal of a stolen peer. The functions are pure. */
import type { PeerId } from '../../protocols/ids.ts'
import type { MeshState } from './mesh.ts'

/** Returns the peer or the operator that has asked for a token. */
export const sponsorOf = ({ issuer, sponsor }: { issuer: PeerId; sponsor?: PeerId }): PeerId =>
  sponsor ?? issuer

/**
 * Returns the peer `first`, and the peers and operators that it has admitted since `sinceMs`, directly or indirectly. A
 * peer that joined before the log recorded admissions is found only if its token is still listed.
 */
export function withAdmitted(
  { operators = {}, peers, tokens }: MeshState,
  first: PeerId,
  sinceMs: number,
): Set<PeerId> {
  const used = new Map(Object.values(tokens).map((token) => [token.usedBy, token]))
  const admissions = [
    ...Object.values(peers).flatMap(({ admitted, id }) => {
      const token = used.get(id)
      if (admitted === undefined) return token ? { id, by: token.issuer, atMs: token.expiresMs } : []
      return [admitted.by, admitted.deputy ?? []].flat().map((by) => ({ id, by, atMs: admitted.atMs }))
    }),
    ...Object.values(operators).map((each) => ({ id: each.id, by: sponsorOf(each), atMs: each.sinceMs })),
  ]
  const bySponsor = Map.groupBy(admissions, ({ by }) => by)
  const found = new Set([first])
  for (const sponsor of found)
    for (const { atMs, id } of bySponsor.get(sponsor) ?? []) if (atMs >= sinceMs) found.add(id)
  return found
}
