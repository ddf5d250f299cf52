import test from 'ava'
import type { PeerView, VmView } from '../../node/rpc/views.ts'
import { REST_TICKS, STALE_MS } from '../../protocols/limits.ts'
import { totalOf } from '../../protocols/traffic.ts'
import type { SimHost } from '../../simulator/host.ts'
import { Mesh } from '../node/mesh.ts'
import { long } from '../tier.ts'
import { seedsReachAll } from './seeds.ts'

long('a quiet mesh shows each fault and change in time, and falls quiet again', (t) => {
  seedsReachAll(t, { scenario: 'quiet', peers: 24, seeds: 6 })
})

/** The tests below go on with one mesh, because it takes seconds to fall quiet. `far` has no vote, and no connection to `aa-1`. */
let mesh: Mesh
let far: SimHost

const closeUnused = (): void => mesh.cluster.hosts.forEach(({ peer }) => peer?.transport.skipUnusedTime())
const leader = (): SimHost => mesh.cluster.leader('mesh') as SimHost
const vmsAt = ({ terms }: SimHost): VmView[] => mesh.value(terms.name, 'vm.list', {})
const stateAt = ({ terms }: SimHost, of: SimHost): string =>
  mesh.context(terms.name).observation.liveness.stateOf(of.terms.id)

test.serial('an idle site without a vote exchanges probes and pings only, and nothing goes stale', (t) => {
  mesh = new Mesh(Array.from('abcdefghijkl', (letter) => ({ name: letter + letter, peers: 1 })))
  mesh.running('web', 'aa-1')
  mesh.run(50_000)
  closeUnused()
  const { hosts, network } = mesh.cluster
  const voters = mesh.cluster.voters('mesh', leader())
  const home = mesh.host('aa-1')
  far = hosts.find(
    (host) =>
      host !== home && !voters.includes(host) && host.peer?.transport.path(home.terms.id) === undefined,
  ) as SimHost
  const before = network.links.exchangedBySite(far.terms.site)
  mesh.run(32_000)
  const after = network.links.exchangedBySite(far.terms.site)
  t.deepEqual({ ...after, membership: 0, pings: 0 }, { ...before, membership: 0, pings: 0 })
  t.true(((totalOf(after) - totalOf(before)) / 32) * 30 * 86_400 < 0.5e9)
  t.like(vmsAt(far), [{ state: 'running', stale: false }])
  t.true(vmsAt(far).every(({ ageMs }) => ageMs > STALE_MS))
  for (const { terms } of hosts) t.false(mesh.context(terms.name).agreement.mesh.freshness().stale)
})

test.serial('a list of peers asks the other sites for their load', (t) => {
  const peers = mesh.value<PeerView[]>(far.terms.name, 'peer.list', { fresh: true })
  t.deepEqual(
    peers.filter(({ ageMs, connected, rttMs }) => ageMs > 2_000 || !connected || rttMs === null),
    [],
  )
})

test.serial('a command reaches a site without a connection, and its effect shows everywhere', (t) => {
  closeUnused()
  t.is(far.peer?.transport.path(mesh.host('aa-1').terms.id), undefined)
  const answers = mesh.ask(far.terms.name, 'vm.stop', { name: 'aa/web', kill: true })
  mesh.until('it is answered', () => answers[0]?.ok === true, 2_000)
  mesh.run(3_000)
  for (const host of mesh.cluster.hosts) t.like(vmsAt(host), [{ state: 'stopped' }])
})

test.serial('a site that is cut off is shown, sees that itself, and learns what it has missed', (t) => {
  closeUnused()
  const others = mesh.cluster.hosts.filter((host) => host !== far)
  mesh.cluster.network.cutSite(far.terms.site)
  mesh.until('all show it', () => others.every((host) => stateAt(host, far) === 'unreachable'), 20_000)
  mesh.until('it shows all', () => others.every((host) => stateAt(far, host) === 'unreachable'), 30_000)
  t.true(mesh.context(far.terms.name).agreement.mesh.freshness().stale)
  mesh.value('aa-1', 'vm.start', { name: 'web' })
  mesh.run(STALE_MS)
  t.like(vmsAt(far), [{ state: 'stopped', stale: true }])
  mesh.cluster.network.heal()
  mesh.until('it is back', () => {
    t.false(others.some((host) => others.some((other) => stateAt(host, other) === 'unreachable')))
    return others.every((host) => stateAt(far, host) === 'alive') && vmsAt(far)[0]?.state === 'running'
  })
})

test.serial('a command wakes a resting leader, and one that dies at rest is replaced', (t) => {
  const first = leader()
  const group = mesh.context(first.terms.name).agreement.mesh
  t.is(group.restTicks, REST_TICKS)
  mesh.value(far.terms.name, 'peer.drain', { name: far.terms.name })
  t.is(group.restTicks, 0)
  mesh.until('it rests', () => group.restTicks > 0)
  mesh.run(2_000)
  first.cutPower()
  mesh.until('another peer leads', () => mesh.cluster.leader('mesh') !== undefined, 5_000)
})
