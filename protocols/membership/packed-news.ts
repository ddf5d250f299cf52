/**
 * Packs rumours about many members into one message, as needed after a simultaneous start or the loss of a backbone: 15
 * bytes each instead of 70.
 *
 *   hash of the member (4) | state (1) | incarnation (6) | hash of the accuser (4), 0 if there is none
 *
 * The hash is that of the roster. Rumours about members that share a hash are not packed.
 */
import { type Claim, RANK } from './claim.ts'
import { NO_SLOT, type Roster } from './roster.ts'

export const PACKED_BYTES = 15
/** In a packed rumour, the states of a member have the codes 0 to 3, in the order of their values in `RANK`. */
const FIRST_RANK = RANK.alive

/**
 * Packs claims about the states of members into their compact form. `others` returns the claims that cannot be packed,
 * because their member's hash is not unique.
 */
export function pack(
  claims: readonly Claim[],
  { byHash, hashes, peers }: Roster,
): { packed: Uint8Array; others: Claim[] } {
  const others: Claim[] = []
  const packed = new Uint8Array(claims.length * PACKED_BYTES)
  const view = new DataView(packed.buffer)
  const areOwn = byHash.size === peers.length
  let at = 0
  for (const claim of claims) {
    const { slot, rank, incarnation, by } = claim
    const hash = hashes[slot] as number
    if (!areOwn && !byHash.has(hash)) {
      others.push(claim)
      continue
    }
    view.setInt32(at, hash)
    view.setUint8(at + 4, rank - FIRST_RANK)
    view.setUint16(at + 5, Math.floor(incarnation / 2 ** 32))
    view.setUint32(at + 7, incarnation >>> 0)
    view.setInt32(at + 11, by === NO_SLOT ? 0 : (hashes[by] as number))
    at += PACKED_BYTES
  }
  return { packed: packed.subarray(0, at), others }
}

/** Calls `handle` for each rumour. Rumours about non-members, and states of later versions, are left out. */
export function unpack(packed: Uint8Array, { byHash }: Roster, handle: (claim: Claim) => void): void {
  const view = new DataView(packed.buffer, packed.byteOffset, packed.byteLength)
  for (let at = 0; at + PACKED_BYTES <= packed.length; at += PACKED_BYTES) {
    const slot = byHash.get(view.getInt32(at))
    const rank = view.getUint8(at + 4) + FIRST_RANK
    if (slot === undefined || rank > RANK.lost) continue
    const incarnation = view.getUint16(at + 5) * 2 ** 32 + view.getUint32(at + 7)
    const by = rank === RANK.suspect ? (byHash.get(view.getInt32(at + 11)) ?? NO_SLOT) : NO_SLOT
    handle({ slot, rank, incarnation, by })
  }
}
