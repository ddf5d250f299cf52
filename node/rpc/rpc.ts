/**
 * Port: requests to this peer and to others, with the types of their rows (operations.ts, peer-questions.ts). Real: peer-requests.ts.
 *
 * Another peer's answer to a question is checked by its row. That to an operation is not: an older peer leaves out newer fields.
 */
import type { PeerId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Call } from './call.ts'
import type { Answer, Asked, RequestName } from './operations.ts'

export type CallOptions = {
  /** How often the request was forwarded already. */
  readonly hops?: number
  readonly timeoutMs?: number
  /** Waits beyond the timeout for a peer that is slow, but answers. So does a call without a timeout, and a forwarded request. */
  readonly isPatient?: boolean
}

export type Rpc = {
  /** Asks another peer, or this one. */
  call<M extends RequestName>(
    peer: PeerId,
    method: M,
    params: Asked<M>,
    done: Done<Answer<M>>,
    options?: CallOptions,
  ): void
  /** Asks this peer, as an operator would. */
  callLocal<M extends RequestName>(method: M, params: Asked<M>, done: Done<Answer<M>>): void
  /** Has another peer answer a request that this one has received. */
  forward(peer: PeerId, call: Call, done: Done<unknown>, timeoutMs?: number): void
}
