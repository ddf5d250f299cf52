/**
 * Finds peers on the LAN by mDNS, and sends queries only while a peer is missing: on a host with a modem, multicasts
 * are billed like other bytes.
 */
import { mdns } from '@libp2p/mdns'

type Discovery = { start(): Promise<void>; readonly mdns?: { query(packet: unknown): void } }

export const lanDiscovery =
  (meshId: string, isWanted: () => boolean): ReturnType<typeof mdns> =>
  (components) => {
    // Each mesh has its own tag, so peers of other meshes are not discovered.
    const made = mdns({ serviceTag: `_godwit-${meshId.toLowerCase()}._udp.local` })(components)
    const discovery = made as unknown as Discovery
    const start = discovery.start.bind(discovery)
    discovery.start = async () => {
      await start()
      const socket = discovery.mdns
      if (socket === undefined) return
      const query = socket.query.bind(socket)
      socket.query = (packet) => void (isWanted() && query(packet))
    }
    return made
  }
