/**
 * A libp2p transport over WebSockets. libp2p's TLS runs inside them as on any other connection, so a proxy on the way
 * sees ciphertext only. Why it is not @libp2p/websockets: docs/internals/decisions/0032-port-443.md.
 *
 * The code that speaks HTTP is loaded with the first connection, because most peers never need it.
 */
import {
  type ComponentLogger,
  type Startable,
  type Transport,
  transportSymbol,
  type Upgrader,
} from '@libp2p/interface'
import { DIAL_MS_MAX } from '../limits.ts'
import { isWebAddress, type WebPath } from '../web-addresses.ts'
import { ANSWERED, type SmallPacketOptions } from './small-packets.ts'
import type { WebListener } from './web-listener.ts'

type Components = { readonly logger: ComponentLogger; readonly upgrader: Upgrader }

/**
 * Returns the timeout of a dial. A web address gets more time, because it is tried last, and because the proxy, TLS and
 * the WebSocket each take a round trip before libp2p begins.
 */
export const dialMsFor = (addresses: readonly { toString(): string }[], directMs: number): number =>
  directMs + (addresses.some((address) => isWebAddress(address.toString())) ? DIAL_MS_MAX : 0)

/** Creates the transport for one path. It accepts connections too if the peer has a web listener. */
export const webSockets =
  (path: WebPath, listener?: WebListener) =>
  ({ logger, upgrader }: Components): Transport & Startable => {
    const log = logger.forComponent('web-sockets')
    let stopServing: (() => void) | undefined
    return {
      [transportSymbol]: true,
      [Symbol.toStringTag]: 'web-sockets',
      start() {
        stopServing = listener?.serve(path, log, (connection) => {
          upgrader
            .upgradeInbound(connection, { signal: AbortSignal.timeout(DIAL_MS_MAX) })
            .catch((error: Error) => connection.abort(error))
        })
      },
      stop: () => stopServing?.(),
      async dial(address, options) {
        const { dialWebSocket } = await import('./web-connection.ts')
        const connection = await dialWebSocket(address, path, log, {
          signal: options.signal,
          smallPackets: (options as SmallPacketOptions).smallPackets,
          onConnect: () => options.onProgress?.({ type: ANSWERED } as never),
        })
        return options.upgrader.upgradeOutbound(connection, options).catch((error: Error) => {
          connection.abort(error)
          throw error
        })
      },
      dialFilter: (addresses) => addresses.filter((address) => isWebAddress(address.toString())),
      listenFilter: () => [],
      createListener() {
        throw new Error('the web listener is shared by several nodes, so libp2p does not open it')
      },
    }
  }
