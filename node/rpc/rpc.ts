/**
 * The port for requests to this peer and to other peers, typed by their rows (operations.ts, peer-questions.ts).
 * node/api/peer-requests.ts implements it.
 *
 * Another peer's answer to a request of peer-questions.ts is validated by its row. The answer to an operation is not,
 * because an older peer leaves out newer fields.
 */
import type { PeerId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Call } from './call.ts'
import type { Answer, Asked, RequestName } from './operations.ts'

export type CallOptions = {
  /** The number of times that the request has been forwarded. */
  readonly hops?: number
  readonly timeoutMs?: number
  /**
   * Whether to wait beyond the timeout for a peer that is slow but responsive. This is the default for a call without
   * `timeoutMs`, and for a forwarded request.
   */
  readonly isPatient?: boolean
}

export type Rpc = {
  /** Sends a request to a peer, which may be this peer. */
  call<M extends RequestName>(
    peer: PeerId,
    method: M,
    params: Asked<M>,
    done: Done<Answer<M>>,
    options?: CallOptions,
  ): void
  /** Sends a request to this peer, as an operator would. */
  callLocal<M extends RequestName>(method: M, params: Asked<M>, done: Done<Answer<M>>): void
  /** Forwards a request that this peer has received to another peer. */
  forward(peer: PeerId, call: Call, done: Done<unknown>, timeoutMs?: number): void
}
