/** On which address of this host a copy listens: only on the one by which the VM's host reaches it. */
import { createSocket } from 'node:dgram'
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { isIP } from 'node:net'

/** A connected UDP socket sends nothing, so any port will do. */
const ANY_PORT = 9

/**
 * The source address of the route to that host, unless this peer is configured to listen on other addresses only.
 *
 * @param listen The multiaddrs of this peer's configuration.
 */
export async function addressToward(host: string, listen: readonly string[]): Promise<string> {
  const { address, family } = await lookup(host)
  await using socket = createSocket(family === 6 ? 'udp6' : 'udp4')
  socket.connect(ANY_PORT, address)
  await once(socket, 'connect')
  const routed = socket.address().address
  const own = listen.map((each) => each.split('/')[2] ?? '').filter((each) => isIP(each) === family)
  return own.some((each) => [routed, '0.0.0.0', '::'].includes(each)) ? routed : (own[0] ?? routed)
}
