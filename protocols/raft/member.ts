/**
 * The id of a member: a peer, and one of its logs of a group. A peer that loses its log comes back as a new member, so
 * nobody relies on votes and acknowledgements of the lost log. The core does not look into ids; the transport needs the
 * peer.
 */
import type { Dice } from '../clock.ts'
import type { PeerId } from '../ids.ts'
import { MEMBER_ID_LENGTH_MAX } from '../limits.ts'
import { matching } from '../shape.ts'

/** The id of a member, in the form `<peer id>#<incarnation>`. */
export type MemberId = string

export const memberId = matching(new RegExp(`^[!-~]{1,${MEMBER_ID_LENGTH_MAX}}$`), 'a member id')

/**
 * Returns 48 random bits in base 36, so that two logs of a peer never share an incarnation. They are drawn in two
 * halves, because the random generator may have only 32 bits.
 */
export const newIncarnation = (dice: Dice): string =>
  (Math.floor(dice() * 2 ** 24) * 2 ** 24 + Math.floor(dice() * 2 ** 24)).toString(36)

export const memberOf = (peer: PeerId, incarnation: string): MemberId => `${peer}#${incarnation}`

/** Returns the peer id within a member id. An empty member id gives an empty peer id. */
export const peerOf = (member: MemberId): PeerId => {
  const end = member.indexOf('#')
  return end === -1 ? member : member.slice(0, end)
}
