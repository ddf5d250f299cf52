/** The messages of tunnels, their candidates, and what WireGuard is told. */
import test from 'ava'
import {
  hashed,
  Numbering,
  wireguardChanges,
  wireguardPeers,
} from '../../../../../node/drivers/network/linux/tunnel-layout.ts'
import type { TunnelPlan } from '../../../../../node/drivers/network/tunnel-devices.ts'
import { hostsOf, relaysOf, relaysToTry } from '../../../../../node/features/networks/tunnels/candidates.ts'
import { PacketWindow } from '../../../../../node/features/networks/tunnels/packet-window.ts'
import {
  tunnelAsk,
  tunnelClosed,
  tunnelFrame,
  tunnelSeen,
  tunnelTerms,
} from '../../../../../protocols/tunnel/messages.ts'
import { golden, sturdy } from '../../../../protocols/golden.ts'

const TERMS = {
  key: `${'A'.repeat(43)}=`,
  port: 4714,
  carries: true,
  path: 'mesh',
  seen: '192.0.2.8:4714',
} as const
const OFFER = { kind: 'offer', ...TERMS, round: 1, needsRelay: false } as const
golden('tunnel-ask', tunnelAsk, OFFER)
golden('tunnel-terms', tunnelTerms, TERMS)
golden('tunnel-seen', tunnelSeen, { seen: '[2001:db8::8]:4714' })
golden('tunnel-closed', tunnelClosed, { isClosed: true })
golden('tunnel-frame', tunnelFrame, { kind: 'packet', sent: 3, data: Uint8Array.of(1, 2, 3) })
sturdy('tunnel-ask', tunnelAsk, OFFER)

test('a key or an endpoint that is none is refused', (t) => {
  for (const bad of [
    { key: 'remove' },
    { seen: 'example.test:1' },
    { seen: '192.0.2.8:1 remove' },
    { port: 0 },
  ])
    t.throws(() => tunnelTerms.encode({ ...TERMS, ...bad }))
})

test('the address of the connection is tried first; those of relays and of loopback never', (t) => {
  const announced = [
    'ip4/127.0.0.1',
    'ip4/192.0.2.1',
    'ip6/fe80::1',
    'ip6/2001:db8::1',
    'dns4/a.test',
    'dns4/a b',
  ]
  const addresses = [
    ...announced.map((host) => `/${host}/tcp/4710`),
    '/ip4/192.0.2.9/tcp/1/p2p/x/p2p-circuit',
  ]
  t.deepEqual(hostsOf(addresses, '2001:db8::1'), ['[2001:db8::1]', '192.0.2.1', 'a.test'])
})

test('a metered site relays last, and is left for another', (t) => {
  const hosts = {
    paid: { metered: true },
    far: {},
    near: {},
    hidden: { addresses: ['/p2p-circuit'] },
    dead: {},
  }
  const peers = Object.entries(hosts).map(
    ([id, more]) => [id, { id, name: id, site: id, addresses: [] as string[], ...more }] as const,
  )
  const relays = relaysOf(
    Object.fromEntries(peers),
    (id) => id !== 'dead',
    (id) => ({ paid: 1, near: 9 })[id],
  )
  t.deepEqual(relaysToTry(relays, undefined, 0), ['near', 'far', 'paid'])
  t.deepEqual(relaysToTry(relays, undefined, 1), ['far', 'paid', 'near'])
  t.deepEqual(relaysToTry(relays, 'far', 5), ['far'])
  t.deepEqual(relaysToTry(relays, 'paid', 3), ['near', 'far', 'paid'])
})

test('hosts whose ids have one hash get different addresses, in any order', (t) => {
  const ids = Array.from({ length: 12_000 }, (_, at) => `peer-${at}`)
  const twins =
    Map.groupBy(ids, hashed)
      .values()
      .find(({ length }) => length > 1) ?? []
  const one = new Numbering(twins)
  const other = new Numbering(twins.toReversed())
  t.not(one.displaced, '')
  for (const peer of twins) t.is(other.peerAt(one.addressOf(peer, 'guests')), peer)
})

test('a relay gets no address of guests, and only a new session removes a host', (t) => {
  const numbering = new Numbering(['far', 'relay'])
  const sessions = { direct: 1, relayed: 1, mesh: 1 }
  const relay = { peer: 'relay', key: 'R', carries: false, sessions }
  const far = { peer: 'far', key: 'F', carries: true, relay: 'relay', endpoint: '192.0.2.1:1', sessions }
  const peersOf = (plan: TunnelPlan) => wireguardPeers('direct', [plan, relay], numbering, () => undefined)
  const changes = (more: Partial<TunnelPlan>): string =>
    wireguardChanges(peersOf(far), peersOf({ ...far, ...more })).join(' ')
  t.regex(peersOf(far).get('R')?.allowed ?? '', /^241\.[^,]+,244\.[^,]+,244\.[^,]+$/)
  t.is(changes({}), '')
  t.is(changes({ path: 'direct' }), 'peer F persistent-keepalive 25')
  t.regex(
    changes({ sessions: { ...sessions, direct: 2 } }),
    /^peer F remove peer F allowed-ips \S+ endpoint \S+$/,
  )
})

test('the mesh path drops beyond its window, but not probes, and recovers from lost acknowledgements', (t) => {
  const sender = new PacketWindow()
  const receiver = new PacketWindow()
  t.is(Array.from({ length: 500 }).filter(() => sender.admit(1_024, 0) !== undefined).length, 128)
  t.truthy(sender.admit(80, 0))
  const sent = sender.admit(1_024, 250) ?? 0
  t.true(receiver.receive(sent))
  sender.acknowledge(sent)
  t.truthy(sender.admit(1_024, 250))
})
