/** A peer is replaced while its site has two generations, and the registered one has the lower number. */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

const GROUP = 'site/aa'
const first = 'aa-1'
const other = 'aa-3'

test('a peer that was replaced under a rival generation acts again under the registered one', (t) => {
  const mesh = new Mesh([4, 1, 1], 3)
  mesh.run(90_000)
  const sides = [
    ['aa-1', 'aa-2'],
    ['aa-3', 'aa-4'],
  ] as const
  const ids = ['web', 'db', 'mail', 'wiki', 'chat', 'git'].map((name) => {
    const made = mesh.create(name)
    return made.ok ? made.value.id : ''
  })
  mesh.until('all run', () => ids.every((id) => mesh.whereRuns(id).length === 1))
  const { network } = mesh.cluster
  for (const a of sides[1])
    for (const b of [...sides[0], 'bb-1', 'cc-1']) network.cut(mesh.host(a).terms.id, mesh.host(b).terms.id)
  for (const name of [first, other]) mesh.host(name).kill()
  for (const name of [first, other]) mesh.host(name).recover(GROUP, () => mesh.host(name).start())
  const generation = (name: string): number => mesh.context(name).agreement.site.generation
  const leads = (name: string): boolean =>
    mesh.host(name).node !== undefined &&
    generation(name) > 0 &&
    mesh.context(name).agreement.site.leader !== ''
  mesh.until(
    'both lead',
    () => sides.every(([a, b]) => leads(a) && leads(b) && generation(a) === generation(b)),
    90_000,
  )
  const mine = generation(first)
  t.true(generation(other) > mine)
  const site = mesh.host(first).identity?.site ?? ''
  mesh.until(
    'registered',
    () => mesh.context('bb-1').agreement.mesh.state.generations?.[site]?.generation === mine,
    60_000,
  )
  const restored = mesh.host('aa-4')
  const backup = restored.backup()
  mesh.run(10_000)
  restored.cutPower()
  restored.restore(backup)
  restored.replace(() => restored.start())
  mesh.run(30_000)
  t.log('under the rival:', restored.node?.context.unconfirmedGrants.whyCatchingUp())
  network.heal()
  mesh.until(
    'all are of one generation',
    () => sides.flat().every((each) => generation(each) === mine),
    180_000,
  )
  mesh.run(120_000)
  t.log(
    'under the registered one:',
    restored.node?.context.unconfirmedGrants.whyCatchingUp(),
    'VMs that run',
    ids.map((id) => mesh.whereRuns(id).join()),
  )
  t.is(restored.node?.context.unconfirmedGrants.whyCatchingUp(), undefined)
  t.true(ids.every((id) => mesh.whereRuns(id).length === 1))
})
