/**
 * Traces which peer or operator has admitted which, for the removal of a stolen peer. A member that leaves stays in the
 * trace, because a thief could otherwise admit a second member through a first one, and then remove the first.
 */
import { WAYS_BACK } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { DEPARTED_MAX } from '../../../protocols/limits.ts'
import type { MeshState } from '../mesh.ts'

/** The record that the peer or operator `by` had a part in admitting the member `id`. */
type Link = NonNullable<MeshState['departed']>[number]

/** Returns the peer or the operator that has asked for a token. */
export const sponsorOf = ({ issuer, sponsor }: { issuer: PeerId; sponsor?: PeerId }): PeerId =>
  sponsor ?? issuer

/**
 * Returns the peer `first`, and the peers and operators that it has admitted since `sinceMs`, directly or indirectly.
 * Some of them may have left.
 */
export function withAdmitted(state: MeshState, first: PeerId, sinceMs: number, level: number): Set<PeerId> {
  const bySponsor = Map.groupBy([...linksOfMembers(state, level), ...(state.departed ?? [])], ({ by }) => by)
  const found = new Set([first])
  for (const sponsor of found)
    for (const { atMs, id } of bySponsor.get(sponsor) ?? []) if (atMs >= sinceMs) found.add(id)
  return found
}

/** Whether one of the members has named the mesh's recovery key since `sinceMs`. */
export function isKeyOf(
  { recoveryKey: key }: MeshState,
  members: ReadonlySet<PeerId>,
  sinceMs: number,
): boolean {
  return key !== undefined && key.atMs >= sinceMs && namersOf(key).some((id) => members.has(id))
}

const namersOf = (key: MeshState['recoveryKey']): PeerId[] => (key ? [key.by, key.sponsor ?? key.by] : [])

/**
 * Keeps the admission of a member that is about to leave, for as long as it leads to something in the mesh. A former
 * member that only connects two others is bypassed, so that a long chain of them cannot fill the list.
 */
export function noteDeparture(state: MeshState, leaving: PeerId, level: number): void {
  if (level < WAYS_BACK) return
  const present = linksOfMembers(state, level)
  const tokens = [
    ...Object.values(state.tokens).filter((token) => token.state === 'open'),
    ...Object.values(state.viewerTokens ?? {}).filter((token) => token.isRevoked !== true),
  ]
  const named = new Set([
    ...present.flatMap(({ by, id }) => (id === leaving ? [] : by)),
    ...tokens.flatMap((token) => [token.issuer, sponsorOf(token)]),
    ...namersOf(state.recoveryKey),
  ])
  let links = [...(state.departed ?? []), ...present.filter(({ id }) => id === leaving)]
  for (const former of new Set(links.map(({ id }) => id))) {
    if (named.has(former)) continue
    // A removed peer is not bypassed, because it can still be declared stolen.
    const isPeer = (state.peers[former] ?? state.removed?.[former]) !== undefined
    if (!isPeer || !links.some(({ by }) => by === former)) links = bypassing(links, former)
  }
  if (links.length > 0) state.departed = links.slice(-DEPARTED_MAX)
  else delete state.departed
}

/** Returns the links without a member. The members that it has admitted count as admitted by its own sponsors. */
function bypassing(links: readonly Link[], member: PeerId): Link[] {
  const own = links.filter(({ by, id }) => id === member && by !== member)
  const others = links
    .filter(({ id }) => id !== member)
    .flatMap((link) => (link.by === member ? own.map((each) => ({ ...each, id: link.id })) : link))
  // Of two links between the same members, the later one is kept.
  const inOrder = others.toSorted((a, b) => a.atMs - b.atMs)
  return [...new Map(inOrder.map((link) => [`${link.id} ${link.by}`, link])).values()]
}

/**
 * Returns the admissions of the present peers and operators. A peer that joined before the log recorded admissions is
 * found only if its token is still listed. A token's issuer counts beside its sponsor, because the issuer can name any
 * sponsor.
 */
function linksOfMembers({ operators = {}, peers, tokens }: MeshState, level: number): Link[] {
  const used = new Map(Object.values(tokens).map((token) => [token.usedBy, token]))
  const linksOf = (id: PeerId, atMs: number, sponsors: readonly (PeerId | undefined)[]): Link[] =>
    [...new Set(sponsors)].flatMap((by) => (by === undefined ? [] : { id, by, atMs }))
  return [
    ...Object.values(peers).flatMap(({ admitted, id }) => {
      if (admitted) return linksOf(id, admitted.atMs, [admitted.by, admitted.deputy, admitted.issuer])
      const token = used.get(id)
      return token ? linksOf(id, token.expiresMs, [token.issuer]) : []
    }),
    ...Object.values(operators).flatMap((each) =>
      linksOf(each.id, each.sinceMs, [sponsorOf(each), level >= WAYS_BACK ? each.issuer : undefined]),
    ),
  ]
}
