/** Two recoveries of one log: what a host was told by the rival hides every later wish from it when the rival had the higher number. */
import { Mesh } from '../../mesh.ts'
import { longUnless } from '../../../tier.ts'

const SITES = [
  { name: 'aa', peers: 4 },
  { name: 'bb', peers: 1 },
  { name: 'cc', peers: 1 },
]
const GROUP = 'site/aa'

for (const [first, other] of [
  ['aa-1', 'aa-3'],
  ['aa-3', 'aa-1'],
] as const)
  longUnless(first === 'aa-1')(
    `after two recoveries a VM obeys again (${first} is registered, ${other} gives way)`,
    (t) => {
      const mesh = new Mesh(SITES, 3)
      mesh.run(90_000)
      const next = (name: string): string => `aa-${Number(name.slice(3)) + 1}`
      const sides = [
        [first, next(first)],
        [other, next(other)],
      ] as const
      const { network } = mesh.cluster
      const ids = ['web', 'db', 'mail', 'wiki', 'chat', 'git'].map((name) => {
        const made = mesh.create(name)
        t.true(made.ok)
        return made.ok ? made.value.id : ''
      })
      mesh.until('all run', () => ids.every((id) => mesh.whereRuns(id).length === 1))
      for (const a of sides[1])
        for (const b of [...sides[0], 'bb-1', 'cc-1'])
          network.cut(mesh.host(a).terms.id, mesh.host(b).terms.id)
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
      t.log('registered', mine, 'rival', generation(other), generation(other) > mine ? 'higher' : 'lower')
      const site = mesh.host(first).identity?.site ?? ''
      mesh.until(
        'registered',
        () => mesh.context('bb-1').agreement.mesh.state.generations?.[site]?.generation === mine,
        60_000,
      )
      mesh.run(30_000)
      const of = (name: string) =>
        ids.map((id) => mesh.vm(name, id)).filter((vm) => vm?.host === mesh.host(name).terms.id)
      const vm = sides[1].flatMap((name) => of(name).map((each) => ({ at: name, each })))[0]
      if (vm?.each === undefined) return t.fail('no VM there')
      const {
        at,
        each: { id, name },
      } = vm
      // On the rival's side it is stopped, and started again.
      t.true(mesh.answer(at, 'vm.stop', { name, kill: false }).ok)
      t.true(mesh.answer(at, 'vm.start', { name }).ok)
      mesh.run(3_000)
      t.deepEqual(mesh.whereRuns(id), [at])
      network.heal()
      mesh.until(
        'all are of one generation',
        () => sides.flat().every((each) => generation(each) === mine),
        180_000,
      )
      mesh.run(20_000)
      t.deepEqual(mesh.whereRuns(id), [at])
      const stopped = mesh.ask<{ state: string }>(at, 'vm.stop', { name, kill: false })
      mesh.run(100_000)
      t.log(
        'stop:',
        JSON.stringify(stopped[0]).slice(0, 200),
        'runs on',
        mesh.whereRuns(id),
        'agreed',
        mesh.vm(first, id)?.wanted,
      )
      t.deepEqual(mesh.whereRuns(id), [])
      const deleted = mesh.answer(at, 'vm.delete', { name })
      mesh.run(60_000)
      t.log(
        'delete:',
        JSON.stringify(deleted).slice(0, 200),
        'runs on',
        mesh.whereRuns(id),
        mesh.vm(first, id)?.deleting,
      )
      t.is(mesh.vm(first, id), undefined)
    },
  )
