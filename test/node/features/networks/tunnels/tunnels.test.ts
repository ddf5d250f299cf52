/** The tunnels of simulated peers. test/drills/networks/tunnels.test.ts has real devices and NATs. */
import test from 'ava'
import type { TunnelView } from '../../../../../node/rpc/operations/tunnels.ts'
import { IDLE_MS } from '../../../../../node/features/networks/tunnels/path-rules.ts'
import type { Outcome } from '../../../../../protocols/outcome.ts'
import type { SimTunnelDevices } from '../../../../../simulator/network/tunnel-devices.ts'
import { Mesh } from '../../../mesh.ts'

/** aa-1 is open and uses no network; bb-1 and cc-1 have guests behind NAT. */
function open(nat: SimTunnelDevices['nat']) {
  const mesh = new Mesh([1, 1, 1])
  const relay = mesh.host('aa-1')
  const here = mesh.host('bb-1')
  const there = mesh.host('cc-1')
  mesh.value('aa-1', 'network.create', { name: 'shop', subnet: '10.77.0.0/16', default: 'allow' })
  Object.assign(here.tunnels, { nat: 'ports-kept', hasRouters: () => true })
  Object.assign(there.tunnels, { nat, hasRouters: () => true })
  const ping = (): boolean => here.tunnels.send(there.terms.id) && there.tunnels.send(here.terms.id)
  const path = (): string | undefined => here.tunnels.plans.find(({ peer }) => peer === there.terms.id)?.path
  /** Pings ten times a second. @returns How many were lost. */
  const talk = (ms: number): number =>
    Array.from({ length: ms / 100 }).filter(() => {
      mesh.run(100)
      return !ping()
    }).length
  const hostsWithTunnels = (): number =>
    [relay, here, there].filter(({ tunnels }) => tunnels.plans.length > 0).length
  return { mesh, relay, here, there, ping, path, talk, hostsWithTunnels }
}

for (const [nat, hasPrograms, best] of [
  ['ports-kept', true, 'direct'],
  ['ports-random', true, 'relayed'],
  ['ports-random', false, 'mesh'],
  ['udp-blocked', true, 'mesh'],
] as const)
  test(`${nat}, a relay ${hasPrograms ? 'with' : 'without'} programs: packets flow at once, and end up ${best}`, (t) => {
    const { mesh, relay, ping, path, talk } = open(nat)
    relay.tunnels.hasPrograms = hasPrograms
    mesh.until('the first packet', ping, 2_000)
    t.is(talk(30_000), 0)
    t.is(path(), best)
    const shown = mesh.value<TunnelView[]>('bb-1', 'tunnel.list', {}).at(-1)
    t.like(shown, { peer: 'cc-1', path: best, via: best === 'relayed' ? 'aa-1' : null })
    t.true(Number(shown?.sentBytes) > 25_000)
    t.is(mesh.context('aa-1').traffic.thisMonth().bytes.networks > 150_000, best === 'relayed')
  })

test('a tunnel outlasts its peers, and follows a dead path, a new address and a reboot', (t) => {
  const { mesh, here, there, path, talk } = open('ports-kept')
  talk(15_000)
  for (const host of [there, here]) {
    host.kill()
    t.is(talk(30_000), 0)
    host.start()
    t.is(talk(5_000), 0)
  }
  const faults = [
    [() => (there.tunnels.nat = 'udp-blocked'), 'mesh', 90],
    [() => (there.tunnels.nat = 'ports-kept'), 'direct', 0],
    [() => (there.tunnels.address = '198.18.0.2'), 'direct', 90],
    [() => [there.cutPower(), there.start()], 'direct', 90],
    [() => mesh.cluster.network.cutSite('cc'), 'direct', Infinity],
    [() => mesh.cluster.network.heal(), 'direct', 5],
  ] as const
  for (const [fault, then, lostMax] of faults) {
    fault()
    const lost = talk(60_000)
    t.true(lost <= lostMax, `${String(fault)}: ${lost} lost`)
    t.is(path(), then, String(fault))
  }
})

test('a tunnel that both hosts keep stays; an idle one closes with those to its relay, and opens again', (t) => {
  const { mesh, relay, here, there, ping, hostsWithTunnels } = open('ports-random')
  const kept: Outcome<void>[] = []
  mesh.context('bb-1').tunnels.keep(there.terms.id, 'move', (outcome) => kept.push(outcome))
  mesh.context('cc-1').tunnels.keep(here.terms.id, 'move', (outcome) => kept.push(outcome))
  mesh.until('both ends', () => kept.filter(({ ok }) => ok).length === 2, 2_000)
  mesh.context('bb-1').tunnels.release('move')
  mesh.run(IDLE_MS + 10_000)
  t.true(ping())
  mesh.context('cc-1').tunnels.release('move')
  mesh.run(IDLE_MS + 20_000)
  t.is(hostsWithTunnels(), 0)
  t.is(relay.tunnels.key, undefined)
  mesh.until('a packet', ping, 2_000)
})

test('a host without a network refuses a tunnel, and closes those that it had', (t) => {
  const { mesh, here, there, talk, hostsWithTunnels } = open('ports-random')
  talk(10_000)
  there.tunnels.hasRouters = () => false
  there.tunnels.left()
  mesh.run(5_000)
  t.is(hostsWithTunnels(), 0)
  here.tunnels.send(there.terms.id)
  mesh.run(2_000)
  t.like(mesh.value('bb-1', 'tunnel.list', {}), [{ path: 'down', why: 'host cc-1 uses no network' }])
  t.is(there.tunnels.key, undefined)
})

test('the key of a removed peer ends, also at a host whose peer was down', (t) => {
  const { mesh, relay, here, there, talk } = open('ports-random')
  talk(10_000)
  here.kill()
  mesh.value('aa-1', 'peer.remove', { name: 'cc/cc-1', force: true })
  here.start()
  mesh.run(10_000)
  t.is(talk(1_000), 10)
  for (const { tunnels } of [relay, here]) t.false(tunnels.plans.some(({ peer }) => peer === there.terms.id))
})
