/**
 * Requests between peers. `/godwit/ask/2`: an operation (node/rpc/operations.ts) or a question between peers, as JSON,
 * because zod defines the shapes. A peer answers UNSUPPORTED to a question that it does not know.
 * `/godwit/propose/1`: a command for a group that the receiver leads.
 */
import { codec } from '../codec.ts'
import { PROPOSAL_BYTES_MAX } from '../limits.ts'
import { bytes, integer, record, text } from '../shape.ts'

export const ASK = '/godwit/ask/2'
export const PROPOSE = '/godwit/propose/1'

/** Bounds how often a request is passed on, because two peers may each take the other for the leader. */
export const HOPS_MAX = 4

export const ask = codec(
  'ask',
  record({ method: text(64), params: text(128 * 1024), hops: integer(0, HOPS_MAX) }),
)
export const answer = codec('answer', record({ json: text(400 * 1024) }))
export const proposal = codec(
  'proposal',
  record({ group: text(96), command: bytes(PROPOSAL_BYTES_MAX), hops: integer(0, HOPS_MAX) }),
)
