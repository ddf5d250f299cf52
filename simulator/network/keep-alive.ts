/**
 * A fake of protocols/libp2p/round-trips.ts, for connections between sites. Pings count as traffic but are not
 * simulated as events, because in a mesh that is not quiet they would outnumber all other events.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { dueOf, heard, type Need } from '../../protocols/keep-alive.ts'
import { PROTOCOL as DELAY } from '../../protocols/rate/messages.ts'
import type { Connection, End } from './connection.ts'
import type { SimNetwork } from './network.ts'

/** The bytes of one ping: the request, the answer and the answer's TCP acknowledgement. */
export const PING_BYTES = 264

/** Pings or closes the connections of one peer that are due. */
export function keepAlive(
  { links, world }: SimNetwork,
  own: End,
  connections: ReadonlyMap<PeerId, Connection>,
  needOf: (peer: PeerId) => Need,
): void {
  for (const [peer, connection] of connections) {
    const { dialler, listener } = connection
    if (dialler.port.site === listener.port.site) continue
    const due = dueOf(connection.activityAt(own), needOf(peer), world.nowMs)
    if (due === 'close') connection.close()
    if (due !== 'ping' || !connection.ping()) continue
    links.charge(dialler.port, listener.port, PING_BYTES, 'pings')
    connection.activityAt(own).pingedMs = world.nowMs
    for (const end of [dialler, listener]) heard(connection.activityAt(end), DELAY, world.nowMs)
  }
}
