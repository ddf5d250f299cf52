/** Who has admitted whom, for the removal of a stolen peer. Pure. */
import type { PeerId } from '../../protocols/ids.ts'
import type { MeshState } from './mesh.ts'

/** The peer or the operator that has asked for a token. */
export const sponsorOf = ({ issuer, sponsor }: { issuer: PeerId; sponsor?: PeerId }): PeerId =>
  sponsor ?? issuer

/**
 * The peer, and the peers and operators that it has admitted since then, directly or not. Of a peer that joined before the log recorded
 * this, only a token that is still listed tells.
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
