/** Asks one peer. ask-site.ts asks a site, and ask-peers.ts all peers. */
import type { PeerId } from '../../protocols/ids.ts'
import { type Routine, waitFor } from '../base/routine.ts'
import type { Answer, Asked, RequestName } from '../rpc/operations.ts'
import type { CallOptions, Rpc } from '../rpc/rpc.ts'

type Asker<K extends keyof Rpc> = { readonly rpc: Pick<Rpc, K> }

/** Sends a request to a peer, which may be this peer. */
export const ask = <M extends RequestName>(
  { rpc }: Asker<'call'>,
  peer: PeerId,
  method: M,
  params: Asked<M>,
  options?: CallOptions,
): Routine<Answer<M>> => waitFor((done) => rpc.call(peer, method, params, done, options))

/** Sends a request to this peer, as an operator would. */
export const askHere = <M extends RequestName>(
  { rpc }: Asker<'callLocal'>,
  method: M,
  params: Asked<M>,
): Routine<Answer<M>> => waitFor((done) => rpc.callLocal(method, params, done))
