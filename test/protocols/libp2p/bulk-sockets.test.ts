/** Sockets for bulk: which peers get one, and what happens where none can be opened. */
import { once } from 'node:events'
import { connect as connectTcp, createServer, type AddressInfo, type Socket } from 'node:net'
import { connect } from 'node:tls'
import test, { type ExecutionContext } from 'ava'
import type { BulkAnswer } from '../../../protocols/bulk/messages.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import {
  BULK_HANDSHAKE_MS,
  BULK_HANDSHAKES_PER_ADDRESS_MAX,
  BULK_TICKET_MS,
  BULK_TICKETS_MAX,
} from '../../../protocols/limits.ts'
import { BulkSockets } from '../../../protocols/libp2p/bulk-sockets.ts'
import type { Network } from '../../../protocols/libp2p/node.ts'
import { Shaper } from '../../../protocols/libp2p/shaper.ts'
import { Tickets } from '../../../protocols/libp2p/tickets.ts'
import type { Libp2pTransport } from '../../../protocols/libp2p/transport.ts'
import type { Channel } from '../../../protocols/transport.ts'
import { realUntil as until } from '../../contracts/until.ts'
import { blackHole } from './black-hole.ts'
import { openMesh } from './mesh.ts'

const PROTOCOL = '/godwit/test/1'
const HOST = '127.0.0.1'
const TIMEOUT_MS = 10_000

test('a ticket is valid once, for BULK_TICKET_MS, for an admitted peer', (t) => {
  let nowMs = 0
  const tickets = new Tickets(() => nowMs)
  const issue = (peer: PeerId): string => tickets.issue(peer, () => {})?.identity ?? 'none'
  const first = issue('a')
  const second = issue('a')
  const third = issue('b')
  t.like(tickets.take(first), { peer: 'a' })
  t.is(tickets.take(first), undefined)
  tickets.forget('b')
  t.is(tickets.take(third), undefined)
  nowMs += BULK_TICKET_MS
  t.is(tickets.take(second), undefined)
})

test('the unused tickets of a peer are bounded', (t) => {
  let nowMs = 0
  const tickets = new Tickets(() => nowMs)
  for (let n = 0; n < BULK_TICKETS_MAX; n++)
    t.not(
      tickets.issue('a', () => {}),
      undefined,
    )
  t.is(
    tickets.issue('a', () => {}),
    undefined,
  )
  t.not(
    tickets.issue('b', () => {}),
    undefined,
  )
  nowMs += BULK_TICKET_MS
  t.not(
    tickets.issue('a', () => {}),
    undefined,
  )
})

type End = {
  readonly sockets: BulkSockets
  readonly shaper: Shaper
  readonly accepted: Channel[]
  admitted: boolean
}

async function openEnd(t: ExecutionContext): Promise<End> {
  const sockets = await BulkSockets.open([`/ip4/${HOST}/tcp/0`], () => {})
  t.teardown(() => sockets.close())
  const shaper = new Shaper()
  const end: End = { sockets, shaper, accepted: [], admitted: true }
  t.teardown(() => shaper.close())
  sockets.start({
    shaper,
    admits: () => end.admitted,
    blame: (_, why) => t.fail(why),
    roundTrip: () => Promise.resolve(undefined),
    link: () => undefined,
    invite: () => {},
    opened: (_, __, channel) => end.accepted.push(channel),
  })
  return end
}

/** A ticket for the peer b. */
const ticketFrom = ({ sockets }: End): BulkAnswer => sockets.issue('b', PROTOCOL) as BulkAnswer

test('a key opens a channel once', async (t) => {
  const near = await openEnd(t)
  const far = await openEnd(t)
  const answer = ticketFrom(far)
  const channel = await near.sockets.dial('far', HOST, answer)
  t.not(channel, undefined)
  await until(() => far.accepted.length === 1, TIMEOUT_MS)
  t.is(far.accepted[0]?.peer, 'b')
  t.is(await near.sockets.dial('far', HOST, answer), undefined)
  t.is(far.accepted.length, 1)
})

// Where many downloads begin at once, the first packets are lost: without patience, bulk would go over the control
// connection.
test('a handshake may take seconds', async (t) => {
  const near = await openEnd(t)
  const far = await openEnd(t)
  const answer = ticketFrom(far)
  const [port = 0] = answer.ports
  const slow = createServer((socket) => {
    const onward = connectTcp({ host: HOST, port })
    for (const end of [socket, onward]) end.on('error', () => {})
    onward.pipe(socket)
    setTimeout(() => socket.pipe(onward), 2_000)
  })
  t.teardown(() => void slow.close())
  await new Promise<void>((resolve) => slow.listen(0, HOST, resolve))
  const ports = [(slow.address() as AddressInfo).port]
  const channel = await near.sockets.dial('far', HOST, { ...answer, ports })
  t.not(channel, undefined)
  channel?.close()
})

test('a port that does not answer does not use up the time of the next', async (t) => {
  const near = await openEnd(t)
  const far = await openEnd(t)
  const answer = ticketFrom(far)
  const ports = [await blackHole(t), ...answer.ports]
  t.not(await near.sockets.dial('far', HOST, { ...answer, ports }), undefined)
})

test('closing does not wait for a handshake that is about to end', async (t) => {
  const near = await openEnd(t)
  const far = await openEnd(t)
  // The dialling end is done one message before the accepting end.
  const channel = (await near.sockets.dial('far', HOST, ticketFrom(far))) as Channel
  let isClosed = false
  channel.onClose(() => (isClosed = true))
  void far.sockets.close()
  await until(() => isClosed, TIMEOUT_MS)
  t.deepEqual(far.accepted, [])
})

const impostors: [what: string, change: (answer: BulkAnswer) => BulkAnswer][] = [
  ['another key', (answer) => ({ ...answer, key: new Uint8Array(32) })],
  ['an identity that was never issued', (answer) => ({ ...answer, identity: '0'.repeat(32) })],
]
for (const [what, change] of impostors)
  test(`${what} opens no channel`, async (t) => {
    const near = await openEnd(t)
    const far = await openEnd(t)
    t.is(await near.sockets.dial('far', HOST, change(ticketFrom(far))), undefined)
    t.deepEqual(far.accepted, [])
  })

test('a client without a key, or with an older TLS, is refused', async (t) => {
  const far = await openEnd(t)
  const [port = 0] = ticketFrom(far).ports
  for (const options of [{}, { maxVersion: 'TLSv1.2' as const }]) {
    const socket = connect({ host: HOST, port, rejectUnauthorized: false, ...options })
    const [error] = (await once(socket, 'error')) as [Error]
    t.truthy(error)
  }
  t.deepEqual(far.accepted, [])
})

test('a server without the key is refused', async (t) => {
  const near = await openEnd(t)
  const impostor = createServer((socket) => void socket.on('error', () => {}).end('no TLS'))
  t.teardown(() => void impostor.close())
  await new Promise<void>((resolve) => impostor.listen(0, HOST, resolve))
  const { port } = impostor.address() as AddressInfo
  t.is(await near.sockets.dial('far', HOST, { ...ticketFrom(near), ports: [port] }), undefined)
})

test('a peer that is no longer admitted loses its sockets and tickets', async (t) => {
  const near = await openEnd(t)
  const far = await openEnd(t)
  const channel = (await near.sockets.dial('far', HOST, ticketFrom(far))) as Channel
  let closed = false
  channel.onClose(() => (closed = true))
  await until(() => far.accepted.length === 1, TIMEOUT_MS)
  const unused = ticketFrom(far)
  far.sockets.drop('b')
  await until(() => closed, TIMEOUT_MS)
  t.is(await near.sockets.dial('far', HOST, unused), undefined)
  const late = ticketFrom(far)
  far.admitted = false
  const refused = await near.sockets.dial('far', HOST, late)
  // The handshake may be done at this end before the other end closes the socket.
  let ended = refused === undefined
  refused?.onClose(() => (ended = true))
  await until(() => ended, TIMEOUT_MS)
  t.is(far.accepted.length, 1)
})

test('silent strangers are bounded in number and time', async (t) => {
  const far = await openEnd(t)
  const [port = 0] = ticketFrom(far).ports
  let open = 0
  const strangers: Socket[] = []
  for (let n = 0; n < BULK_HANDSHAKES_PER_ADDRESS_MAX + 8; n++) {
    const socket = connectTcp({ host: HOST, port })
    socket.on('error', () => {}).on('close', () => open--)
    strangers.push(socket)
    await once(socket, 'connect')
    open++
  }
  await until(() => open === BULK_HANDSHAKES_PER_ADDRESS_MAX, TIMEOUT_MS)
  t.is(open, BULK_HANDSHAKES_PER_ADDRESS_MAX)
  await until(() => open === 0, BULK_HANDSHAKE_MS + TIMEOUT_MS)
  const near = await openEnd(t)
  t.not(await near.sockets.dial('far', HOST, ticketFrom(far)), undefined)
})

const openChannel = (from: Network, to: Network): Promise<Channel> =>
  new Promise((resolve, reject) => {
    from.transport.open(to.transport.self, PROTOCOL, (outcome) =>
      outcome.ok ? resolve(outcome.value) : reject(new Error(outcome.failure.code)),
    )
  })
/** The number of channels between the two on libp2p streams. */
const streams = (from: Network, to: Network): number =>
  (from.transport as Libp2pTransport).connections
    .to(to.transport.self)
    .flatMap((connection) => connection.streams)
    .filter(({ protocol }) => protocol === `${PROTOCOL}/channel`).length

test.serial('a channel has a socket, and libp2p is left alone', async (t) => {
  const { networks, close } = await openMesh(2)
  t.teardown(close)
  const [a, b] = networks as [Network, Network]
  const heard: number[] = []
  b.transport.serve(PROTOCOL, {
    channel: (_, channel) => channel.onFrame((frame) => heard.push(frame.length)),
  })
  const channel = await openChannel(a, b)
  channel.send(new Uint8Array(5), new Uint8Array(300_000))
  await until(() => heard.length === 1, TIMEOUT_MS)
  t.deepEqual(heard, [300_005])
  t.is(streams(a, b), 0)
  let closed = false
  channel.onClose(() => (closed = true))
  b.transport.allow(new Map())
  await until(() => closed, TIMEOUT_MS)
})

test.serial(
  'channels to a peer without bulk sockets use streams, and it is not asked again at once',
  async (t) => {
    const { networks, close } = await openMesh(1)
    const other = await openMesh(1, { bulkListen: [] })
    t.teardown(async () => void (await Promise.all([close(), other.close()])))
    const a = networks[0] as Network
    const b = other.networks[0] as Network
    a.transport.allow(new Map([[b.transport.self, b.transport.addresses()]]))
    b.transport.allow(new Map([[a.transport.self, a.transport.addresses()]]))
    await until(() => a.transport.connected().length === 1, TIMEOUT_MS)
    const accepted: Channel[] = []
    for (const { transport } of [a, b])
      transport.serve(PROTOCOL, { channel: (_, channel) => accepted.push(channel) })
    await openChannel(a, b)
    t.is(streams(a, b), 1)
    const askedMs = performance.now()
    await openChannel(a, b)
    t.true(performance.now() - askedMs < 1_000)
    await openChannel(b, a)
    await until(() => accepted.length === 3, TIMEOUT_MS)
    t.is(accepted.length, 3)
  },
)

test('a sender that stops in the middle of a frame is not blamed', async (t) => {
  const near = await openEnd(t)
  const far = await openEnd(t)
  const channel = (await near.sockets.dial('far', HOST, ticketFrom(far))) as Channel
  await until(() => far.accepted.length === 1, TIMEOUT_MS)
  const [accepted] = far.accepted as [Channel]
  let isClosed = false
  accepted.onFrame(() => t.fail('the frame has arrived whole'))
  accepted.onClose(() => (isClosed = true))
  // The cap lets only the beginning of the frame out.
  near.shaper.shape([
    { name: 'slow', peers: new Set(['far']), upBytesPerS: 20_000, downBytesPerS: undefined },
  ])
  channel.send(new Uint8Array(1), new Uint8Array(200_000))
  await until(() => accepted.arrivingBytes() > 0, TIMEOUT_MS)
  await near.sockets.close()
  await until(() => isClosed, TIMEOUT_MS)
  t.true(accepted.arrivingBytes() > 0)
})
