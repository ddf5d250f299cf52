/** Port: requests to this peer and to others, by the name of an operation. Real: peer-requests.ts. */
import type { PeerId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'

export type Requests = {
  /** Performs an operation on this peer, as if an operator had asked. */
  here(method: string, params: unknown, done: Done<unknown>): void
  /** Asks another peer, or this one. `hops`: how often the request was forwarded already. */
  there(
    peer: PeerId,
    method: string,
    params: unknown,
    done: Done<unknown>,
    hops?: number,
    timeoutMs?: number,
  ): void
}
