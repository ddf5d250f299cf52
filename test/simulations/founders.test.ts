/** A mesh with three founders has three voters from its first entry on, and any of them may fail. */
import test from 'ava'
import { PROPOSE_MS } from '../../protocols/limits.ts'
import { peerOf } from '../../protocols/raft/member.ts'
import { Cluster } from '../../simulator/cluster.ts'
import type { SimHost } from '../../simulator/host.ts'
import { World } from '../../simulator/world.ts'
import { Mesh } from '../node/mesh.ts'

const SITES = [
  { name: 'aa', peers: 4 },
  { name: 'bb', peers: 2 },
] as const

const voters = (host: SimHost): readonly string[] =>
  (host.node?.context.agreement.mesh.status().configuration.voters ?? []).map(peerOf).toSorted()

test('three founders are the voters of the mesh and of their site, and all other peers learn from them', (t) => {
  const mesh = new Mesh(SITES, 3)
  const founders = mesh.cluster.founders.map(({ terms }) => terms.id).toSorted()
  t.is(founders.length, 3)
  for (const host of mesh.cluster.hosts) {
    t.deepEqual(voters(host), founders)
    const expected = host.terms.site === 'aa' ? founders : [mesh.host('bb-1').terms.id]
    const { configuration } = mesh.context(host.terms.name).agreement.site.status()
    t.deepEqual(configuration.voters.map(peerOf).toSorted(), expected)
    t.is(Object.keys(mesh.context(host.terms.name).agreement.mesh.state.peers).length, 6)
  }
})

const STRIKES = {
  'is killed': (host: SimHost) => host.kill(),
  'loses power': (host: SimHost) => host.cutPower(),
}
/** The phase of a move in which the mesh's leader fails, and its possible outcomes. */
const PHASES = [
  // The proposer may not learn that the intent was committed, and then withdraws it.
  ['intending', ['taken', 'cancelled', 'none']],
  ['seeding', ['taken']],
  ['promising', ['taken']],
] as const

for (const [what, strike] of Object.entries(STRIKES))
  for (const [phase, ends] of PHASES)
    test(`the leader ${what} while a move is ${phase}: another voter ends it, and the VM runs once`, (t) => {
      const mesh = new Mesh(SITES, 3)
      const id = mesh.running('web', 'aa-4')
      const job = mesh.move('aa-4', 'web', 'bb')
      mesh.phaseIs('aa-4', job, phase)
      const before = mesh.cluster.leader('mesh') as SimHost
      strike(before)
      mesh.until('another voter leads', () => mesh.cluster.leader('mesh') !== undefined)
      t.not(mesh.cluster.leader('mesh'), before)
      mesh.until('the job ends', () => mesh.job('aa-4', job)?.state !== 'running')
      mesh.until('the VM runs', () => mesh.whereRuns(id).length > 0)
      before.start()
      const agreed = (name: string): string => mesh.handOver(name, id)?.state ?? 'none'
      mesh.until('the one that was away has heard', () =>
        (ends as readonly string[]).includes(agreed(before.terms.name)),
      )
      t.is(mesh.context(before.terms.name).agreement.mesh.role, 'follower')
      t.is(mesh.whereRuns(id).length, 1)
      t.is(mesh.whereRuns(id)[0]?.startsWith('bb-'), agreed('bb-1') === 'taken')
    })

test('without two of three voters nothing is committed, and guests continue to run', (t) => {
  const mesh = new Mesh(SITES, 3)
  const id = mesh.running('web', 'aa-4')
  const [, second, third] = mesh.cluster.founders
  second?.kill()
  third?.kill()
  mesh.run(5_000)
  t.is(mesh.cluster.leader('mesh'), undefined, 'a leader that hears from no quorum steps down')
  t.like(mesh.answer('aa-4', 'vm.delete', { name: 'web' }), { failure: { code: 'NO_QUORUM' } })
  t.deepEqual(mesh.whereRuns(id), ['aa-4'])
  second?.start()
  mesh.until('two of three lead', () => mesh.cluster.leader('site') !== undefined)
  mesh.value('aa-4', 'vm.stop', { name: 'web', kill: false })
  t.deepEqual(mesh.whereRuns(id), [])
})

test('a founder whose disk is slower at first than a proposal may take founds the mesh afterwards', (t) => {
  const world = new World(1)
  const cluster = new Cluster(world, {
    sites: [{ name: 'aa', peers: 1 }],
    memoryMiB: 1_024,
    images: new Map(),
  })
  cluster.form(() => {})
  const { identity, node, store } = cluster.host('aa-1')
  const write = store.write.bind(store)
  store.write = (ops, durable, done) =>
    write(
      ops,
      durable,
      (outcome) => void world.after(world.nowMs < 15_000 ? PROPOSE_MS + 500 : 0, () => done(outcome)),
    )
  world.run(25_000)
  t.is(node?.context.agreement.mesh.state.mesh, identity?.mesh)
})
