import test from 'ava'
import { KnownPeers } from '../../../../node/cluster/peers/known-peers.ts'
import type { Transport } from '../../../../protocols/transport.ts'
import { World } from '../../../../simulator/world.ts'
import { SimStore } from '../../../../simulator/store.ts'
import { key } from '../../../../storage/keyspace.ts'
import { knownPeer } from '../../../../storage/records.ts'
import type { Op } from '../../../../storage/store.ts'

const peerId = (n: number): string => `Simpeeraaaaaaaa${'abcdefghij'[n]}`
const SELF = peerId(0)
const NEAR = peerId(1)
const FAR = peerId(2)
type Peers = Record<string, { id: string; name: string; site: string; addresses: string[] }>

function around(onDisk: readonly string[] = []) {
  const world = new World(1)
  const records = onDisk.map((id) => [key('peer', id), knownPeer.encode({ id, addresses: [] })] as const)
  const store = new SimStore(world, 'host', new Map(records))
  const written: string[] = []
  const write = store.write.bind(store)
  store.write = (batch: readonly Op[], durable, done) => {
    written.push(...batch.flatMap((op) => (op.kind === 'put' ? [op.key] : [])))
    write(batch, durable, done)
  }
  const allowed: string[][] = []
  const transport = {
    self: SELF,
    allow: (peers: ReadonlyMap<string, unknown>) => allowed.push([...peers.keys()]),
  } as unknown as Transport
  let peers: Peers = {}
  const admit = (id: string, ...addresses: string[]): void => {
    peers = { ...peers, [id]: { id, name: id.slice(-1), site: 'site', addresses } }
  }
  const remove = (id: string): void => {
    peers = Object.fromEntries(Object.entries(peers).filter(([each]) => each !== id))
  }
  const known = new KnownPeers(() => peers, { clock: world.clock(), store, transport })
  return { world, store, written, allowed, remove, admit, known }
}

test('a peer that was known before a restart may connect before the mesh has a state, and is not written again', (t) => {
  const { known, allowed, written } = around([SELF, NEAR])
  known.update()
  t.deepEqual(allowed, [[NEAR]])
  t.deepEqual(written, [])
})

test('an update allows and writes only what has changed', (t) => {
  const { admit, known, allowed, written } = around()
  for (const id of [SELF, NEAR]) admit(id, '/ip4/10.0.0.1/tcp/1')
  known.update()
  t.deepEqual(written.splice(0), [key('peer', SELF), key('peer', NEAR)])
  known.update()
  // The same addresses, in a state that came as a snapshot.
  admit(NEAR, '/ip4/10.0.0.1/tcp/1')
  known.update()
  t.is(allowed.length, 1)
  t.deepEqual(written, [])
  admit(FAR)
  admit(NEAR, '/ip4/10.0.0.2/tcp/1')
  known.update()
  t.deepEqual(allowed[1], [NEAR, FAR])
  t.deepEqual(written.toSorted(), [key('peer', NEAR), key('peer', FAR)])
})

test('a removed peer may connect for another second; its record stays, and it can be admitted again', (t) => {
  const { admit, known, allowed, remove, world } = around()
  for (const id of [SELF, NEAR, FAR]) admit(id)
  known.update()
  remove(FAR)
  known.update()
  world.run(900)
  t.is(allowed.length, 1)
  world.run(1_100)
  t.deepEqual(allowed[1], [NEAR])
  admit(FAR)
  known.update()
  t.deepEqual(allowed[2], [NEAR, FAR])
})

test('a state of one names nobody else, and parts with nobody', (t) => {
  const { admit, known, allowed, world } = around([SELF, NEAR])
  admit(SELF)
  known.update()
  world.run(5_000)
  t.deepEqual([...known.ids()], [SELF, NEAR])
  t.deepEqual(allowed, [[NEAR]])
})

test('what could not be written is written at a later look', (t) => {
  const { admit, known, store, world, written } = around()
  store.full = true
  for (const id of [SELF, NEAR]) admit(id)
  known.update()
  world.run(100)
  store.full = false
  written.length = 0
  known.update()
  t.deepEqual(written, [key('peer', SELF), key('peer', NEAR)])
})
