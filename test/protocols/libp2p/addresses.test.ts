/** Peers with several addresses, some of which are unreachable, names, or out of date. */
import { createServer, type AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { identify } from '@libp2p/identify'
import type { KadDHT } from '@libp2p/kad-dht'
import { ping } from '@libp2p/ping'
import { multiaddr } from '@multiformats/multiaddr'
import test, { type ExecutionContext } from 'ava'
import { createLibp2p, type Libp2p } from 'libp2p'
import { NEXT_MS, firstOf } from '../../../protocols/libp2p/address-race.ts'
import { kademlia, KadDirectory, keyOf, providersOf } from '../../../protocols/libp2p/directory.ts'
import { openJoinListener } from '../../../protocols/libp2p/join-listener.ts'
import { requestJoin } from '../../../protocols/libp2p/join-request.ts'
import { Gate } from '../../../protocols/libp2p/gate.ts'
import { loadPrivateKey, newPrivateKey, peerIdOf } from '../../../protocols/libp2p/identity.ts'
import type { Network } from '../../../protocols/libp2p/node.ts'
import { stack } from '../../../protocols/libp2p/stack.ts'
import type { Libp2pTransport } from '../../../protocols/libp2p/transport.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { ok } from '../../../protocols/outcome.ts'
import { outcomeOf, realUntil as until } from '../../contracts/until.ts'
import { blackHole } from './black-hole.ts'
import { openOne } from './mesh.ts'

/** As in node/cluster/data-folder/init.ts. */
const JOIN_MS = 20_000
const PROTOCOL = '/godwit/test/1'
const TIMEOUT_MS = 30_000

async function open(t: ExecutionContext): Promise<Network> {
  const network = await openOne()
  t.teardown(() => network.close())
  return network
}

const portOf = ({ transport }: Network): string =>
  /tcp\/(\d+)/.exec(transport.addresses()[0] ?? '')?.[1] ?? ''

/**
 * Unreachable addresses: one after the other, they would take longer than a dial or a join may.
 */
const holesOf = async (t: ExecutionContext): Promise<string[]> => {
  const port = await blackHole(t)
  return [1, 2, 3, 4, 5, 6, 7].map((host) => `/ip4/127.0.0.${host}/tcp/${port}`)
}

test.serial('addresses that do not answer do not use up the time of a good one', async (t) => {
  const a = await open(t)
  const b = await open(t)
  b.transport.allow(new Map([[a.transport.self, []]]))
  const addresses = [...(await holesOf(t)), ...b.transport.addresses()]
  a.transport.allow(new Map([[b.transport.self, addresses]]))
  await until(() => a.transport.connected().length === 1, TIMEOUT_MS)
  t.is(a.transport.path(b.transport.self), 'direct')
})

test.serial('a new peer finds the join listener among unreachable addresses', async (t) => {
  const issuer = newPrivateKey()
  const welcome = { meshId: '01JZ0000000000000000000002', siteId: 'abcd1234', founder: false, peers: [] }
  const joinListener = await openJoinListener({
    privateKey: issuer,
    listen: ['/ip4/127.0.0.1/tcp/0'],
    handler: (_from, _hello, _address, reply) => reply(ok(welcome)),
  })
  t.teardown(() => joinListener.close())
  const id = '01JZ0000000000000000000001'
  const secret = new Uint8Array(32)
  const addresses = [...(await holesOf(t)), ...joinListener.addresses()]
  const outcome = await requestJoin({
    token: { mesh: welcome.meshId, id, secret, issuer: peerIdOf(issuer), addresses, expiresMs: 0 },
    privateKey: newPrivateKey(),
    hello: { tokenId: id, secret, name: 'p2', site: 'harbour', addresses: [], version: 1 },
    timeoutMs: JOIN_MS,
  })
  t.deepEqual(outcome, ok(welcome))
})

test.serial('the last good address is dialled first, and alone', async (t) => {
  const a = await open(t)
  const b = await open(t)
  let met = 0
  // It accepts connections and sends nothing.
  const mute = createServer((socket) => {
    met++
    socket.on('error', () => {})
  })
  t.teardown(() => void mute.close())
  await new Promise<void>((resolve) => mute.listen(0, '127.0.0.1', resolve))
  const { port } = mute.address() as AddressInfo
  b.transport.allow(new Map([[a.transport.self, []]]))
  a.transport.allow(new Map([[b.transport.self, [`/ip4/127.0.0.1/tcp/${port}`, ...b.transport.addresses()]]]))
  const isUp = (): boolean => a.transport.connected().length === 1
  await until(isUp, TIMEOUT_MS)
  const before = met
  t.true(before > 0)
  b.transport.allow(new Map())
  await until(() => !isUp(), TIMEOUT_MS)
  b.transport.allow(new Map([[a.transport.self, []]]))
  await until(isUp, TIMEOUT_MS)
  t.is(met, before)
})

test.serial('no other address is dialled during the handshake with one that answers', async (t) => {
  const begun: string[] = []
  const first = Promise.withResolvers<string>()
  const second = Promise.withResolvers<string>()
  const discarded: string[] = []
  const race = firstOf(['first', 'second', 'third'], {
    dial: (address, _signal, answered) => {
      begun.push(address)
      if (address === 'second') answered()
      return address === 'first' ? first.promise : second.promise
    },
    discard: (connection) => discarded.push(connection),
  })
  await until(() => begun.length === 2, TIMEOUT_MS)
  const atMs = performance.now()
  await until(() => performance.now() > atMs + 2 * NEXT_MS, TIMEOUT_MS)
  t.deepEqual(begun, ['first', 'second'])
  second.resolve('second')
  t.is(await race, 'second')
  first.resolve('late')
  await until(() => discarded.length > 0, TIMEOUT_MS)
  t.deepEqual(discarded, ['late'])
})

test.serial('a peer that is dialled by name has sockets for bulk', async (t) => {
  const a = await open(t)
  const b = await open(t)
  b.transport.serve(PROTOCOL, { channel: () => {} })
  b.transport.allow(new Map([[a.transport.self, []]]))
  a.transport.allow(new Map([[b.transport.self, [`/dns4/localhost/tcp/${portOf(b)}`]]]))
  await until(() => a.transport.connected().length === 1, TIMEOUT_MS)
  const channel = await outcomeOf(until, (done) => a.transport.open(b.transport.self, PROTOCOL, done))
  t.true(channel.ok)
  const { connections } = a.transport as Libp2pTransport
  const streams = connections.to(b.transport.self).flatMap((connection) => connection.streams)
  t.false(streams.some(({ protocol }) => protocol.startsWith(PROTOCOL)))
})

test.serial('two peers that both changed their address find each other through a third', async (t) => {
  const a = await open(t)
  const b = await open(t)
  const third = await open(t)
  const old = ['/ip4/127.0.0.1/tcp/1']
  const known = [third.transport.self, third.transport.addresses()] as const
  third.transport.allow(new Map([a, b].map(({ transport }) => [transport.self, []])))
  a.transport.allow(new Map([known, [b.transport.self, old]]))
  b.transport.allow(new Map([known, [a.transport.self, old]]))
  await until(() => [a, b].every(({ transport }) => transport.connected().length === 2), TIMEOUT_MS)
  t.is(a.transport.path(b.transport.self), 'direct')
})

type Node = {
  readonly libp2p: Libp2p<{ kad: KadDHT }>
  readonly self: PeerId
  readonly directory: KadDirectory
}

/** Nodes with only a DHT; the tests connect them. */
async function openNodes(t: ExecutionContext, count: number): Promise<Node[]> {
  const keys = Array.from({ length: count }, newPrivateKey)
  const everyone = new Map(keys.map((key) => [peerIdOf(key), []]))
  return Promise.all(
    keys.map(async (key) => {
      const libp2p = await createLibp2p({
        ...stack,
        privateKey: loadPrivateKey(key),
        addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
        services: { identify: identify(), ping: ping({ maxInboundStreams: 8 }), kad: kademlia },
      })
      const self = peerIdOf(key)
      const gate = new Gate(self)
      gate.allow(everyone)
      const directory = new KadDirectory(libp2p.services.kad, self, gate)
      t.teardown(async () => {
        directory.close()
        await libp2p.stop()
      })
      return { libp2p, self, directory }
    }),
  )
}

const meet = async (from: Node, to: Node): Promise<void> =>
  void (await from.libp2p.dial(to.libp2p.getMultiaddrs()))

const foundBy = async ({ directory }: Node): Promise<readonly PeerId[]> => {
  const outcome = await outcomeOf<PeerId[]>(until, (done) => directory.find(KEY, 16, 1_000, done))
  return outcome.ok ? outcome.value.toSorted() : []
}

/** Asks repeatedly, as a DHT takes time to learn its neighbours. */
async function untilFound<T>(count: number, ask: () => Promise<readonly T[]>): Promise<readonly T[]> {
  let found: readonly T[] = []
  const untilMs = performance.now() + TIMEOUT_MS
  while (found.length < count && performance.now() < untilMs) {
    found = await ask()
    await sleep(20)
  }
  return found
}

const KEY = 'a'.repeat(64)

test.serial('a provider without known addresses does not hide the others', async (t) => {
  const [witness, gone, there, asker] = (await openNodes(t, 4)) as [Node, Node, Node, Node]
  for (const provider of [gone, there]) {
    await meet(provider, witness)
    await untilFound(1, () => provider.directory.addressesOf(witness.self, 1_000))
    provider.directory.provide(KEY)
  }
  await untilFound(2, () => providersOf(witness.libp2p.services.kad).getProviders(keyOf(KEY)))
  await gone.libp2p.stop()
  await witness.libp2p.peerStore.delete(gone.libp2p.peerId)
  await there.libp2p.stop()
  await meet(asker, witness)
  t.deepEqual(await untilFound(1, () => foundBy(asker)), [there.self])
})

test.serial('the new address of a peer is found through peers that know it', async (t) => {
  const [witness, moved, asker] = (await openNodes(t, 3)) as [Node, Node, Node]
  const old = '/ip4/127.0.0.1/tcp/1'
  await asker.libp2p.peerStore.merge(moved.libp2p.peerId, { multiaddrs: [multiaddr(old)] })
  await meet(moved, witness)
  await meet(asker, witness)
  const found = await untilFound(1, () => asker.directory.addressesOf(moved.self, 1_000))
  t.deepEqual(
    found,
    moved.libp2p.getMultiaddrs().map((each) => each.toString().replace(/\/p2p\/.*/, '')),
  )
})
