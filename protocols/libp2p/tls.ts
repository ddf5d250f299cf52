/**
 * libp2p's TLS 1.3 handshake (https://github.com/libp2p/specs/blob/master/tls/tls.md), over node:tls. It differs from
 * @libp2p/tls in its certificate (certificate.ts): one for all connections, valid whatever the clocks show.
 */
import { connect, TLSSocket, type TLSSocketOptions } from 'node:tls'
import type {
  Connection,
  ConnectionEncrypter,
  MessageStream,
  PeerId,
  SecureConnectionOptions,
  SecuredConnection,
} from '@libp2p/interface'
import type { tls as libp2pTls } from '@libp2p/tls'
import { toMessageStream, toNodeDuplex } from '@libp2p/tls/utils'
import { type Certificate, issueCertificate, startsIn, verifyCertificate } from './certificate.ts'
import type { CloneGuard } from './clone-guard.ts'

export type Components = Parameters<ReturnType<typeof libp2pTls>>[0] & {
  readonly connectionManager: { getConnections(peer: PeerId): Connection[] }
}

const PROTOCOL = '/tls/1.0.0'
/** The ALPN value that says that no muxer is negotiated in the handshake. */
const NO_MUXER = 'libp2p'

/** Creates the encrypter. Only a peer's main node has a `guard` against clones. */
export const tls =
  (guard?: CloneGuard) =>
  (components: Components): ConnectionEncrypter => {
    let issued: Promise<Certificate> | undefined
    const secure = async (
      connection: MessageStream,
      isServer: boolean,
      { remotePeer: expected, signal, skipStreamMuxerNegotiation }: SecureConnectionOptions = {},
    ): Promise<SecuredConnection> => {
      issued ??= issueCertificate(components.privateKey, guard?.ownStarts).catch((error: unknown) => {
        issued = undefined
        throw error
      })
      const muxers = skipStreamMuxerNegotiation === true ? new Map() : components.upgrader.getStreamMuxers()
      const options: TLSSocketOptions = {
        ...(await issued),
        isServer,
        minVersion: 'TLSv1.3',
        maxVersion: 'TLSv1.3',
        // There is no certificate authority: verifyCertificate() decides.
        rejectUnauthorized: false,
      }
      signal?.throwIfAborted()
      const begunMs = performance.now()
      const duplex = toNodeDuplex(connection)
      const ALPNCallback: TLSSocketOptions['ALPNCallback'] = ({ protocols }) =>
        protocols.find((each) => muxers.has(each)) ?? protocols.find((each) => each === NO_MUXER)
      const socket = isServer
        ? new TLSSocket(duplex, { ...options, ALPNCallback, requestCert: true })
        : connect({ ...options, ALPNProtocols: [...muxers.keys(), NO_MUXER], socket: duplex })
      duplex.on('error', (error) => socket.destroy(error))
      // Errors may also follow after the handshake.
      socket.on('error', (error) => connection.abort(error))
      const remotePeer = await proven(socket, expected, signal)
      if (guard !== undefined) {
        const starts = startsIn(socket.getPeerCertificate()?.subject?.OU)
        await guard.admit({ peer: remotePeer, connection, socket, starts, begunMs }, (peer) =>
          components.connectionManager.getConnections(peer),
        )
        signal?.throwIfAborted()
        if (socket.destroyed) throw new Error('the connection ended in the TLS handshake')
        guard.watch(remotePeer, socket)
      }
      const streamMuxer = muxers.get(socket.alpnProtocol || NO_MUXER)
      return { remotePeer, streamMuxer, connection: toMessageStream(connection, socket) }
    }
    return {
      protocol: PROTOCOL,
      secureInbound: (connection, options) => secure(connection, true, options),
      secureOutbound: (connection, options) => secure(connection, false, options),
    }
  }

/** Resolves to the id of the remote peer, once the handshake has proved it. The socket is destroyed when that fails. */
function proven(
  socket: TLSSocket,
  expected: PeerId | undefined,
  signal: AbortSignal | undefined,
): Promise<PeerId> {
  const late = (): void => void socket.destroy(new Error('the TLS handshake took too long'))
  signal?.addEventListener('abort', late, { once: true })
  return new Promise<PeerId>((resolve, reject) => {
    socket.once('error', reject)
    socket.once('close', () => reject(new Error('the connection ended in the TLS handshake')))
    socket.once('secure', () => {
      verifyCertificate(socket.getPeerCertificate().raw).then(
        (peer) => {
          if (expected?.equals(peer) !== false) return resolve(peer)
          socket.destroy(new Error(`${peer.toString()} answers in place of ${expected.toString()}`))
        },
        (error: Error) => socket.destroy(error),
      )
    })
  }).finally(() => signal?.removeEventListener('abort', late))
}
