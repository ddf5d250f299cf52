/**
 * A peer asks connected peers whether they can dial it, as only they can find out. libp2p's AutoNAT does so for public
 * addresses only, and needs peers in several networks; a site behind a NAT in a private WAN needs the answer as well.
 */
import { codec } from '../codec.ts'
import { address } from '../join/messages.ts'
import { boolean, list, optional, record, type Of } from '../shape.ts'

export const PROTOCOL = '/godwit/reach/1'

/**
 * The most addresses in one request, few enough to dial them all within a few seconds. A host with more addresses sends
 * only the first ADDRESSES_MAX.
 */
export const ADDRESSES_MAX = 8
const ASK_BYTES_MAX = 4 * 1024

const ask = record({
  /** The addresses on which the asking peer listens, without those through relays. */
  addresses: list(address, ADDRESSES_MAX),
})
const answer = record({
  /** Whether the asking peer could be dialled at any of its addresses. */
  dialled: boolean,
  /** The answering peer is reachable itself, as far as it knows, and can be a relay. */
  relays: boolean,
  /** The answering peer has found that the path between the two drops large packets. Only the end that dials finds out. */
  dropsLargePackets: optional(boolean),
})

export type ReachAnswer = Of<typeof answer>

export const reachAsk = codec('reach-ask', ask, ASK_BYTES_MAX)
export const reachAnswer = codec('reach-answer', answer, ASK_BYTES_MAX)
