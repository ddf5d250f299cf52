/** What hosts know of each other's cards, through cuts and restarts. */
import test from 'ava'
import { must } from '../../../../../protocols/outcome.ts'
import { long } from '../../../../tier.ts'
import { CARD, RoutedMesh } from './support.ts'

test('a site that is cut off keeps its plans through a power cut, and both sides catch up', (t) => {
  const mesh = new RoutedMesh([1, 2, 1])
  const far = mesh.add('aa-1', 'far')
  const one = mesh.add('bb-1', 'one')
  const two = mesh.add('bb-2', 'two')
  t.deepEqual(mesh.host('cc-1').routers.plans, [])
  t.is(mesh.context('cc-1').routing.cardsOf(mesh.plan('aa-1')?.id ?? '').length, 3)
  mesh.run(2_000)
  mesh.cluster.network.cutSite('bb')
  const before = mesh.plan('bb-2')
  for (const host of ['bb-1', 'bb-2']) mesh.host(host).cutPower()
  mesh.host('bb-2').start()
  mesh.until('it has a router', () => mesh.plan('bb-2') !== undefined)
  t.deepEqual(mesh.plan('bb-2'), before)
  mesh.host('bb-1').start()
  mesh.run(20_000)
  const three = mesh.add('bb-1', 'three')
  const other = mesh.add('cc-1', 'other')
  t.deepEqual([mesh.walk('bb-2', one), mesh.walk('bb-2', three), mesh.walk('bb-1', two)].map(String), [
    'bb-2,bb-1',
    'bb-2,bb-1',
    'bb-1,bb-2',
  ])
  must(mesh.typed('aa-1', 'vm.delete', { name: 'far' }))
  mesh.cluster.network.heal()
  mesh.until(
    'all have caught up',
    () =>
      mesh.walk('cc-1', three).at(-1) === 'bb-1' &&
      mesh.walk('bb-2', other).at(-1) === 'cc-1' &&
      mesh.plan('bb-2')?.routes[far.address] === undefined,
  )
})

test('a service answers without unhealthy VMs and those of silent hosts', (t) => {
  const mesh = new RoutedMesh()
  const spec = { services: ['www'], health: { checks: ['probe'], interval: '1s', failures: 1, restarts: 0 } }
  mesh.add('aa-1', 'client')
  const b = mesh.add('bb-1', 'web', spec)
  const c = mesh.add('cc-1', 'web', spec)
  const answers =
    (host: string, ...all: string[]) =>
    () =>
      String(mesh.answers(host, 'www')) === String(all.sort())
  mesh.until('both answer', answers('aa-1', b.address, c.address))
  t.true(answers('bb-1', b.address)())
  mesh.host('bb-1').failing.add('probe')
  mesh.until('its check fails', () => mesh.context('bb-1').health.markOf(b.id)?.state === 'unhealthy')
  t.true(mesh.until('it has left', answers('aa-1', c.address)) < 200)
  t.true(answers('bb-1', c.address)())
  mesh.host('bb-1').failing.clear()
  mesh.until('it is back', answers('aa-1', b.address, c.address))
  mesh.host('cc-1').cutPower()
  mesh.until('the silent host has left', answers('aa-1', b.address))
  must(mesh.typed('aa-1', 'peer.remove', { name: 'cc/cc-1', force: true }))
  mesh.until('its route has gone', () => mesh.plan('aa-1')?.routes[c.address] === undefined)
})

test('rates and services count at once, cards at the next start, and networks keep their names apart', (t) => {
  const mesh = new RoutedMesh([1])
  must(mesh.typed('aa-1', 'network.create', { name: 'lab', subnet: '10.78.0.0/16' }))
  mesh.add('aa-1', 'secret', { nics: [{ ...CARD, network: 'lab' }] })
  mesh.add('aa-1', 'web')
  const set = (changes: object): unknown => {
    const answer = must(mesh.typed('aa-1', 'vm.set', { name: 'web', changes }))
    mesh.run(500)
    return answer
  }
  t.like(set({ services: ['www'], nics: [{ ...CARD, rateMbit: 5 }] }), { atNextStart: [] })
  t.is(mesh.plan('aa-1')?.cards[0]?.rateMbit, 5)
  t.deepEqual(Object.keys(mesh.plan('aa-1')?.names ?? {}).sort(), [
    'web',
    'web.aa.internal',
    'web.internal',
    'www',
    'www.aa.internal',
    'www.internal',
  ])
  set({ nics: [] })
  t.is(mesh.plan('aa-1')?.cards.length, 1)
  must(mesh.typed('aa-1', 'vm.restart', { name: 'web' }))
  mesh.until('its router has gone', () => mesh.plan('aa-1') === undefined)
})

long('comparisons alone carry cards through a mesh of few connections, and then end', (t) => {
  const mesh = new RoutedMesh(Array.from({ length: 14 }, () => 1))
  mesh.add('nn-1', 'client')
  mesh.run(400_000)
  mesh.context('cc-1').ports.broadcast.publish = () => {}
  const db = mesh.add('cc-1', 'db')
  t.true(mesh.until('it is known', () => mesh.walk('nn-1', db).at(-1) === 'cc-1') < 10_000)
  mesh.run(30_000)
  const { transport } = mesh.context('nn-1').ports
  const request = transport.request.bind(transport)
  const asked = new Set<string>()
  transport.request = (...args) => (asked.add(args[1]), request(...args))
  mesh.run(120_000)
  t.false(asked.has('/godwit/cards/1'))
})

test('a removed entry host ends its router, and its empty site does not hold up the deletion', (t) => {
  const mesh = new RoutedMesh()
  must(mesh.typed('cc-1', 'network.route', { name: 'shop' }))
  t.truthy(mesh.plan('cc-1')?.entry)
  const { removal } = mesh.context('cc-1')
  mesh.cluster.network.cutSite('cc')
  mesh.run(20_000)
  must(mesh.typed('aa-1', 'peer.remove', { name: 'cc/cc-1', force: true }))
  mesh.cluster.network.heal()
  mesh.until('it has heard', () => removal.isOut(), 120_000)
  mesh.until('its router has gone', () => mesh.plan('cc-1') === undefined, 5_000)
  t.like(mesh.typed('aa-1', 'network.delete', { name: 'shop' }), { ok: true })
})
