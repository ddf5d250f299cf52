/** An operator recovers a group on a host that came back from a backup, while those that joined since are a majority and go on. */
import test from 'ava'
import { specNamed } from '../../../../simulator/operators.ts'
import { longUnless } from '../../../tier.ts'
import { Mesh } from '../../mesh.ts'

for (const [what, sees] of [
  ['in sight', ['aa-2', 'aa-3', 'aa-4', 'bb-1']],
  ['out of sight at first', []],
  ['out of sight at first, but for a peer that it has lost, too', ['aa-2']],
] as const)
  longUnless(sees.length === 1)(
    `what a backup says takes nothing from a group that is still led (${what})`,
    (t) => {
      const mesh = new Mesh([4, 1])
      // The founder alone voted then.
      const host = mesh.host('aa-1')
      const id = mesh.running('web', 'aa-1')
      const backup = host.backup()
      mesh.run(90_000)
      mesh.movesTo('aa-1', 'web', 'aa-2')
      host.cutPower()
      mesh.run(20_000)
      const made = mesh.answer('aa-2', 'image.import', { name: 'other', path: 'base.raw', format: 'raw' })
      t.true(made.ok)
      mesh.run(2_000)
      host.restore(backup)
      const side = ['aa-1', ...sees]
      for (const one of mesh.cluster.hosts)
        for (const other of mesh.cluster.hosts)
          if (side.includes(one.terms.name) && !side.includes(other.terms.name))
            mesh.cluster.network.cut(one.terms.id, other.terms.id)
      host.replace(() => host.recover('site/aa', () => host.recover('mesh', () => host.start())))
      mesh.run(20_000)
      const spec = specNamed('new')
      const created = mesh.answer<{ id: string }>('aa-1', 'vm.create', { spec, start: true, dryRun: false })
      mesh.cluster.network.heal()
      mesh.run(90_000)
      if (created.ok)
        t.truthy(mesh.vm('aa-2', created.value.id), 'a VM that was created meanwhile is not lost')
      for (const name of ['aa-1', 'aa-2', 'aa-3']) {
        const { mesh: all, site } = mesh.context(name).agreement
        t.deepEqual([all.generation, site.generation], [0, 0], name)
        t.truthy(site.state.images['other'], name)
      }
      t.deepEqual(mesh.whereRuns(id), ['aa-2'])
      t.is(mesh.context('aa-1').unconfirmedGrants.whyCatchingUp(), undefined)
    },
  )

test('it replaces the generation of a group whose only voter was removed', (t) => {
  const mesh = new Mesh([1, 2])
  const voter = mesh.host('aa-1')
  voter.kill()
  voter.recover('mesh', () => voter.start())
  const generation = (name: string): number => mesh.context(name).agreement.mesh.generation
  const others = ['bb-1', 'bb-2']
  mesh.until('all are of its generation, and have its state', () =>
    others.every(
      (name) =>
        generation(name) > 0 && Object.keys(mesh.context(name).agreement.mesh.state.peers).length === 3,
    ),
  )
  const before = generation('bb-1')
  const host = mesh.host('bb-1')
  const backup = host.backup()
  const params = { name: 'aa/aa-1', force: true, dryRun: false }
  t.deepEqual(mesh.value<{ leaderless: string[] }>('bb-1', 'peer.remove', params).leaderless, ['mesh'])
  mesh.run(20_000)
  host.cutPower()
  host.restore(backup)
  host.replace(() => host.recover('mesh', () => host.start()))
  mesh.run(60_000)
  t.not(generation('bb-2'), before)
  t.is(generation('bb-2'), generation('bb-1'))
  t.is(mesh.context('bb-2').agreement.mesh.leader, host.terms.id)
})

test('before the mesh has filled its log, a replaced peer names its host, and takes no new VM', (t) => {
  const mesh = new Mesh([3, 1])
  mesh.running('web', 'bb-1')
  mesh.value('bb-1', 'image.import', { name: 'base', path: 'base.raw', format: 'raw' })
  mesh.until('it has the image', () => mesh.context('bb-1').agreement.site.state.images['base'] !== undefined)
  const host = mesh.host('bb-1')
  host.cutPower()
  for (const other of mesh.cluster.hosts)
    if (other !== host) mesh.cluster.network.cut(host.terms.id, other.terms.id)
  host.replace(() => host.recover('site/bb', () => host.start()))
  mesh.until(
    'it knows its VM again',
    () => host.node?.context.agreement.site.state.hosts[host.terms.id] !== undefined,
  )
  t.deepEqual(mesh.context('bb-1').agreement.mesh.state.peers, {})
  t.like(mesh.value('bb-1', 'vm.list', {}), [{ name: 'web', host: 'bb-1' }])
  // Its log may give way to one that would not know of the VM.
  mesh.until('it leads its site', () => mesh.context('bb-1').agreement.site.role === 'leader')
  const spec = specNamed('new')
  t.like(mesh.answer('bb-1', 'vm.create', { spec, start: true, dryRun: false }), {
    failure: { code: 'NO_HOST', reasons: [{ why: 'was replaced, and waits for the logs of its groups' }] },
  })
})
