/** How slots at relays are renewed. Peers that reach each other through relays: test/lab/nat.test.ts. */
import { identify } from '@libp2p/identify'
import { tcp } from '@libp2p/tcp'
import test from 'ava'
import { createLibp2p } from 'libp2p'
import { Relays, relayServer, relayTransport } from '../../../protocols/libp2p/relay.ts'
import { stack } from '../../../protocols/libp2p/stack.ts'
import { realUntil as until } from '../../contracts/until.ts'

const TIMEOUT_MS = 10_000
const MINUTE_MS = 60_000

test('a slot is renewed by the clock of the peer that holds it, and taken again after a disconnect', async (t) => {
  const addresses = { listen: ['/ip4/127.0.0.1/tcp/0'] }
  const relay = await createLibp2p({
    ...stack,
    addresses,
    services: { identify: identify(), relay: relayServer },
  })
  t.teardown(() => Promise.resolve(relay.stop()))
  const circuits = relayTransport()
  const transports = [tcp(), circuits.transport]
  const peer = await createLibp2p({ ...stack, transports, services: { identify: identify() } })
  t.teardown(() => Promise.resolve(peer.stop()))

  let nowMs = 0
  const log: string[] = []
  const relays = new Relays({
    slots: circuits.slots,
    connectionsTo: () => [],
    log: (line) => log.push(line),
    nowMs: () => nowMs,
  })
  const id = relay.peerId.toString()
  const slot = (): unknown => circuits.slots()?.getReservation(relay.peerId)
  await peer.dial(relay.getMultiaddrs())
  relays.want([id])
  await until(() => relays.held().length === 1, TIMEOUT_MS)

  const first = slot()
  nowMs += 24 * MINUTE_MS
  relays.want([id])
  t.is(slot(), first)
  nowMs += 2 * MINUTE_MS
  relays.want([id])
  await until(() => slot() !== first, TIMEOUT_MS)
  t.deepEqual(relays.held(), [id])

  await peer.hangUp(relay.peerId)
  await until(() => relays.held().length === 0, TIMEOUT_MS)
  await peer.dial(relay.getMultiaddrs())
  nowMs += MINUTE_MS
  relays.want([id])
  await until(() => relays.held().length === 1, TIMEOUT_MS)
  t.deepEqual(log, [`${id}: relays for this peer`, `${id}: relays for this peer`])
})
