/** What real sockets are counted for. Their totals are compared with an interface in test/bench/footprint/real-traffic.ts. */
import { EventEmitter } from 'node:events'
import type { Socket } from 'node:net'
import { setImmediate as turn } from 'node:timers/promises'
import { identify } from '@libp2p/identify'
import { tcp } from '@libp2p/tcp'
import test from 'ava'
import { createLibp2p } from 'libp2p'
import { countAs, SocketMeter } from '../../../protocols/libp2p/meter.ts'
import type { Network } from '../../../protocols/libp2p/node.ts'
import { relayServer, relayTransport } from '../../../protocols/libp2p/relay.ts'
import { stack } from '../../../protocols/libp2p/stack.ts'
import { PROTOCOL as RAFT } from '../../../protocols/raft/messages.ts'
import { PROTOCOL as SWARM } from '../../../protocols/swarm/messages.ts'
import { totalOf } from '../../../protocols/traffic.ts'
import { realUntil as until } from '../../contracts/until.ts'
import { openMesh } from './mesh.ts'

const TIMEOUT_MS = 20_000
const BYTES = 100_000
const nobody = (): boolean => false
const isAbout = (counted: number, payload: number): boolean =>
  counted > 0.95 * payload && counted < 1.2 * payload

for (const [over, more] of [
  ['a bulk socket', {}],
  ['a stream', { bulkListen: [] }],
] as const)
  test(`frames, and a channel over ${over}, count for their purposes at both ends`, async (t) => {
    const { networks, close } = await openMesh(2, more)
    t.teardown(close)
    const [a, b] = networks as [Network, Network]
    let arrived = 0
    b.transport.serve(RAFT, { frame: () => arrived++ })
    b.transport.serve(SWARM, { channel: (_, channel) => channel.onFrame(() => arrived++) })
    await turn()
    a.transport.send(b.transport.self, RAFT, new Uint8Array(BYTES))
    a.transport.open(b.transport.self, SWARM, (opened) => {
      if (!opened.ok) return
      opened.value.countAs?.('replicas')
      opened.value.send(new Uint8Array(2 * BYTES))
    })
    await until(() => arrived === 2, TIMEOUT_MS)
    const sent = a.meter.take(nobody)
    const received = b.meter.take(nobody)
    const counts = JSON.stringify({ sent, received })
    t.true(isAbout(sent.raft, BYTES) && isAbout(received.raft, BYTES), counts)
    t.true(isAbout(sent.replicas, 2 * BYTES) && isAbout(received.images, 2 * BYTES), counts)

    a.transport.send(b.transport.self, RAFT, new Uint8Array(BYTES))
    await until(() => arrived === 3, TIMEOUT_MS)
    t.is(totalOf(a.meter.take((peer) => peer === b.transport.self)), 0)
  })

test('a relayed stream counts once at its ends, and as relaying in and out at the relay', async (t) => {
  const open = async () => {
    const meter = new SocketMeter()
    const circuits = relayTransport()
    const node = await createLibp2p({
      ...stack,
      addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
      transports: [tcp(), circuits.transport],
      services: { meter: meter.service, identify: identify(), relay: relayServer },
    })
    t.teardown(() => Promise.resolve(node.stop()))
    return { circuits, meter, node }
  }
  const [a, relay, b] = await Promise.all([open(), open(), open()])
  await b.node.dial(relay.node.getMultiaddrs())
  await b.circuits.slots()?.addRelay(relay.node.peerId, 'configured')
  let arrived = 0
  const limited = { runOnLimitedConnection: true }
  await b.node.handle(
    RAFT,
    (stream) => stream.addEventListener('message', ({ data }) => (arrived += data.length)),
    limited,
  )
  const through = relay.node
    .getMultiaddrs()
    .map((each) => each.encapsulate(`/p2p-circuit/p2p/${b.node.peerId.toString()}`))
  const stream = await a.node.dialProtocol(through, RAFT, limited)
  stream.send(new Uint8Array(BYTES))
  await until(() => arrived === BYTES, TIMEOUT_MS)
  for (const { meter } of [a, b]) {
    const bytes = meter.take(nobody)
    t.true(isAbout(bytes.raft + bytes.relaying, BYTES) && bytes.relaying < BYTES / 10, JSON.stringify(bytes))
  }
  t.true(isAbout(relay.meter.take(nobody).relaying, 2 * BYTES))
})

test('the counts of Linux replace the estimate, and a closed socket still counts', async (t) => {
  const line =
    '0 0 [fd00::1]:4712 [fd00::2]:50000 cubic bytes_retrans:500 segs_out:60 segs_in:40 data_segs_out:9'
  const meter = new SocketMeter(async () => line)
  const ends = { localPort: 4712, remoteAddress: 'fd00::2', remotePort: 50_000 }
  const socket = Object.assign(new EventEmitter(), ends, { bytesRead: 1_000, bytesWritten: 2_000 }) as Socket
  meter.addBulkSocket('peer', socket)
  countAs(socket, 'moves')
  const estimated = meter.take(nobody).moves
  await turn()
  socket.emit('close')
  t.is(estimated + meter.take(nobody).moves, 3_000 + 100 * 72 + 500)
  t.is(totalOf(meter.take(nobody)), 0)
})
