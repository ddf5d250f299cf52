/**
 * Dials one peer at several addresses. libp2p's own queue tries them one after the other within one timeout, so that an
 * address that does not answer uses up the time of the others. Only dials of the DHT go through that queue.
 */
import type { Connection } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { firstOf } from './address-race.ts'
import { ANSWERED } from './small-packets.ts'

export type Dialler = {
  /** Resolves to the first connection that succeeds. `nextMs` is how long one address is tried alone before the next. */
  dial(
    addresses: readonly Multiaddr[],
    options: { signal: AbortSignal; nextMs?: number },
  ): Promise<Connection>
}

type Components = {
  readonly transportManager: {
    dial(
      address: Multiaddr,
      options: { signal: AbortSignal; onProgress: (event: { readonly type: string }) => void },
    ): Promise<Connection>
  }
}

/** Creates the dialler as a libp2p service, because only services get access to the transports. */
export const dialler = ({ transportManager }: Components): Dialler => ({
  dial: (addresses, options) =>
    firstOf(addresses, {
      ...options,
      dial: (address, signal, answered) =>
        transportManager.dial(address, {
          signal,
          onProgress: ({ type }) => void (type === ANSWERED && answered()),
        }),
      discard: (connection) => connection.abort(new Error('another address was faster')),
    }),
})
