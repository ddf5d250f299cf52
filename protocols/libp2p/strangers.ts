/**
 * Both ends of a call to a successor (protocols/successor/messages.ts). Each end is a libp2p node of its own that
 * serves no other protocol, so a stranger never reaches the protocols of the mesh.
 */
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { GodwitError } from '../errors.ts'
import type { PeerId } from '../ids.ts'
import { DIAL_MS_MAX } from '../limits.ts'
import { type Answered, PROTOCOL, withoutPeer } from '../successor/messages.ts'
import type { Channel } from '../transport.ts'
import { WEB_PATHS } from '../web-addresses.ts'
import { firstOf, NEXT_MS } from './address-race.ts'
import { CHANNEL } from './connections.ts'
import { dialler } from './dialler.ts'
import { loadPrivateKey } from './identity.ts'
import { InteractiveChannel } from './interactive-channel.ts'
import { startedOn } from './node.ts'
import { isRelayed } from './relay.ts'
import { SmallPackets } from './small-packets.ts'
import { connectionManager, diallingTransports, stack } from './stack.ts'
import type { WebListener } from './web-listener.ts'
import { dialMsFor, webSockets } from './web-sockets.ts'

/** The most connections that a successor accepts at once. A caller that is refused calls again later. */
const CALLERS_MAX = 256

/** All calls share this record of stalled handshakes, because only the next call can try small packets after a stall. */
const smallPackets = new SmallPackets()

/**
 * Calls the addresses as `Strangers.call` describes. The node ends when the channel closes.
 * @throws GodwitError PEER_UNREACHABLE
 */
export async function callStranger(
  privateKey: Uint8Array,
  addresses: readonly string[],
  isKnown: (peer: PeerId) => boolean,
): Promise<Answered> {
  const libp2p = await createLibp2p({
    ...stack,
    privateKey: loadPrivateKey(privateKey),
    transports: diallingTransports(WEB_PATHS.peer, smallPackets),
    connectionManager,
    connectionGater: {
      denyDialMultiaddr: () => false,
      denyOutboundEncryptedConnection: (peer) => isKnown(peer.toString()),
    },
    services: { dialler },
  })
  const stop = (): void => void Promise.resolve(libp2p.stop()).catch(() => {})
  const direct = [...new Set(addresses.filter((each) => !isRelayed(each)).map(withoutPeer))]
  const afterMs = dialMsFor(direct, DIAL_MS_MAX + NEXT_MS * direct.length)
  try {
    const answered = await firstOf(direct, {
      signal: AbortSignal.timeout(afterMs),
      // The stream is opened as a part of the race, because a peer of another mesh refuses this peer only after TLS.
      async dial(address, signal): Promise<Answered> {
        const connection = await libp2p.services.dialler.dial([multiaddr(address)], { signal })
        const stream = await connection.newStream(PROTOCOL + CHANNEL, { signal })
        const channel = new InteractiveChannel(stream, connection.remotePeer.toString(), () => {})
        return { channel, address }
      },
      discard: ({ channel }) => channel.close(),
    })
    answered.channel.onClose(stop)
    return answered
  } catch (cause) {
    stop()
    throw new GodwitError({ code: 'PEER_UNREACHABLE', peer: 'a successor', afterMs }, { cause })
  }
}

/**
 * Listens for callers on the addresses of a peer that does not run yet. Returns a function that ends the listener.
 * @throws GodwitError ADDRESS_IN_USE
 */
export async function listenForCallers(
  privateKey: Uint8Array,
  { listen, web }: { readonly listen: readonly string[]; readonly web?: WebListener | undefined },
  onCall: (channel: Channel) => void,
): Promise<() => Promise<void>> {
  const libp2p = await startedOn(listen, () =>
    createLibp2p({
      ...stack,
      privateKey: loadPrivateKey(privateKey),
      transports: [...stack.transports, webSockets(WEB_PATHS.peer, web)],
      addresses: { listen: [...listen] },
      connectionManager: { ...connectionManager, maxConnections: CALLERS_MAX },
      connectionGater: { denyDialPeer: () => true },
    }),
  )
  await libp2p.handle(
    PROTOCOL + CHANNEL,
    (stream, { remotePeer }) => onCall(new InteractiveChannel(stream, remotePeer.toString(), () => {})),
    { maxInboundStreams: 1 },
  )
  return async () => libp2p.stop()
}
