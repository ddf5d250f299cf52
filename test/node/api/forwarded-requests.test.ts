/** A request means the same at whichever peer it is typed: its parameters and its answer arrive whole, also past older peers. */
import test from 'ava'
import { type Send, toAnyVersion } from '../../../node/rpc/older-peers.ts'
import { OPERATIONS } from '../../../node/rpc/operations.ts'
import { PEER_QUESTIONS } from '../../../node/rpc/peer-questions.ts'
import { PeerRequests, type Handler } from '../../../node/rpc/peer-requests.ts'
import { omitDefaults } from '../../../node/vm/defaults.ts'
import { specOf } from '../../../node/vm/stored-spec.ts'
import { ask, ASK, HOPS_MAX } from '../../../protocols/ask/messages.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Service, Transport } from '../../../protocols/transport.ts'
import { Mesh } from '../mesh.ts'
import { sampleOf, ULID } from './samples.ts'

const VM = `harbour1-${ULID}`
const CARD = { kind: 'user', mac: '52:54:00:11:22:33', forwards: ['8022:22'] }
const SPEC = {
  name: 'web',
  cpus: 2,
  memoryMiB: 64,
  disks: [{ image: 'base' }],
  nics: [CARD],
  labels: { rack: 'a' },
}
const GIVEN = {
  name: VM,
  path: '/etc',
  keep: '7d',
  spec: JSON.stringify(SPEC),
  positions: undefined,
  until: undefined,
}
const EPOCH = [0, 1, 0, 2]
const DISKS = [{ image: 'a'.repeat(64), bytes: 512 }]
const POINT = {
  id: ULID,
  vm: VM,
  name: 'web',
  epoch: EPOCH,
  number: 1,
  atMs: 1,
  cause: 'schedule',
  lineage: [],
  guest: 'off',
  spec: GIVEN.spec,
  disks: DISKS,
}
const POLICY = {
  mode: 'recommend',
  thresholds: { move: '75%' },
  spare: false,
  prices: { unit: 'ct', hourly: Array<number>(168).fill(0) },
}
const EXCEPT: Readonly<Record<string, object>> = {
  'point.delete': { takenUnder: EPOCH },
  'vm.snapshot.group': { names: ['web', 'db'] },
  'vm.create-from': { disks: DISKS, origin: { id: ULID, lineage: [ULID], variables: DISKS[0] } },
  'backup.revive': { point: POINT },
  'replica.offer': { point: POINT },
  'policy.apply': { policy: POLICY },
  'policy.test': { policy: POLICY },
  'sleep.means': { card: { macs: [CARD.mac], address: '192.0.2.1' } },
  'sleep.inherit': { what: { point: POINT, role: 'replica', keepMs: 1 } },
  'fleet.upload': { part: 'AAAA' },
  'pair.renew': { epoch: EPOCH },
  'pair.waive': { epoch: EPOCH, holds: EPOCH },
  'pair.open': { epoch: EPOCH, point: POINT },
  'failover.place': { point: POINT },
  'vm.create': { spec: SPEC },
  'spec.explain': { spec: SPEC },
  'vm.import': { spec: SPEC },
  'backup.exists': { rule: { to: '/mnt/usb', via: 'x', every: '1d' } },
  'backup.tend': { rule: { to: '/mnt/usb', via: 'x', every: '1d' } },
  'vm.move': { window: { from: 60, until: 120 } },
  'vm.move-batch': { window: { from: 60, until: 120 } },
  'vm.forecast': { window: { from: 60, until: 120 } },
  'vm.rehearse': { window: { from: 60, until: 120 } },
  'vm.create-here': { spec: SPEC },
  'project.create': { name: 'retail' },
  'volume.create': { name: 'data' },
  'project.set': { name: 'retail' },
  'network.create': { name: 'shop' },
  'network.overlaps': { subnet: '10.77.0.0/16' },
  'site.offer': { rules: { prefer: [{ if: 'site = hill', weight: 10 }], otherSites: true } },
  'image.pin': { name: 'a'.repeat(64), peer: undefined },
  events: { after: undefined },
  'token.create-viewer': { name: 'anna' },
}

/** Two peers on one wire. The second passes each request on to itself once more, and then answers with what it got. */
function echoed(method: string, params: unknown): Outcome<unknown> | undefined {
  let service: Service | undefined
  const transport = {
    self: 'near',
    watch: () => {},
    serve: (_protocol, served) => void (service = served),
    request: (_to, _protocol, frame, _timeoutMs, done) => service?.request?.('near', frame, done),
  } as Pick<Transport, 'self' | 'serve' | 'watch' | 'request'> as Transport
  const handler: Handler = (got, done, hops) =>
    hops > 1 ? done(ok(got)) : rpc.forward('far', { method, params: got, hops }, done)
  const rpc: PeerRequests = new PeerRequests(
    transport,
    { [method]: handler },
    (_from, _method, _params, done) => done(undefined),
    (failure) => failure,
  )
  let answer: Outcome<unknown> | undefined
  rpc.forward('far', { method, params: params as object, hops: 0 }, (outcome) => (answer = outcome))
  return answer
}

test('every request with every option arrives whole after two hops, and so does an answer', (t) => {
  for (const [method, { askers, params }] of Object.entries({ ...OPERATIONS, ...PEER_QUESTIONS })) {
    const sample = sampleOf(params, { ...GIVEN, ...EXCEPT[method] })
    const meant = params.parse(sample)
    // A command does this for an older peer on its own host.
    t.deepEqual(params.parse(omitDefaults(params, meant)), meant, method)
    if (askers !== undefined) t.deepEqual(echoed(method, meant), ok(meant), method)
  }
})

test('vm set does the same at the leader, at a follower and at another site', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.run(15_000)
  for (const [index, at] of ['aa-1', 'aa-2', 'bb-1'].entries()) {
    const nics = [{ kind: 'user', mac: `52:54:00:11:22:0${index}` }, {}]
    mesh.value(at, 'vm.set', {
      name: 'aa/web',
      changes: { nics, labels: {} },
      dryRun: false,
    })
    mesh.run(1_000)
    const spec = specOf(mesh.vm('aa-1', id)!)
    t.deepEqual(spec.nics, [nics[0], { kind: 'user' }], at)
  }

  // As a peer of the second release passes it on.
  const before = mesh.vm('aa-1', id)?.spec
  for (const changes of [{ nics: [{}] }, { labels: {} }]) {
    const frame = ask.encode({ method: 'vm.set', params: JSON.stringify({ name: id, changes }), hops: 1 })
    const answers: Outcome<unknown>[] = []
    mesh
      .context('bb-1')
      .ports.transport.request(mesh.host('aa-1').terms.id, ASK, frame, 5_000, (each) => answers.push(each))
    mesh.until('it is answered', () => answers.length > 0)
    t.regex(JSON.stringify(answers), /"ok":false.*nothing was changed: a peer with an older godwit/)
  }
  t.is(mesh.vm('aa-1', id)?.spec, before)
})

/** A site of the second release. `applied`: what its leader has done. */
function olderSite(): { send: Send; applied: unknown[] } {
  const applied: unknown[] = []
  const send: Send = (peer, method, params, done, hops) => {
    if (method === 'raft.health') return done(ok([{ peerId: 'leader', role: 'leader' }]))
    if (method === 'vm.rehearse') return done(failed({ code: 'UNSUPPORTED', what: method }))
    if ('intact' in (params as object))
      return done(failed({ code: 'UNSUPPORTED', what: 'vm.set with intact' }))
    if (peer !== 'leader' && hops + 1 >= HOPS_MAX)
      return done(failed({ code: 'STALE', what: 'the leader', expected: '', found: '' }))
    applied.push([method, peer === 'leader' ? params : 'emptied'])
    done(ok(undefined))
  }
  return { send: toAnyVersion(send), applied }
}

test('no older peer gets to pass on a change with a card or a label', (t) => {
  const params = { name: VM, changes: { nics: [CARD] } }
  for (const peer of ['leader', 'follower']) {
    const { applied, send } = olderSite()
    send(peer, 'vm.set', params, (outcome) => t.true(outcome.ok), 0)
    t.deepEqual(applied, [['vm.set', params]])
  }
})

test('an older host tries the checks of a dry run under the name that it knows', (t) => {
  const { applied, send } = olderSite()
  const params = { name: VM, to: 'hill', checks: ['true'] }
  send('leader', 'vm.rehearse', params, (outcome) => t.true(outcome.ok), 0)
  t.deepEqual(applied, [['vm.forecast', params]])
})
