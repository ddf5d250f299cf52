/** A command finds its VM right after the command before it, at whichever peer it is typed. */
import test from 'ava'
import type { JobView } from '../../../node/rpc/views.ts'
import { Mesh } from '../mesh.ts'

test('another site finds a VM that was just created, renamed, or deleted and created again', (t) => {
  const mesh = new Mesh()
  const shown = (name: string): unknown => mesh.answer('bb-2', 'vm.show', { name })
  const created = (name: string): string => {
    const outcome = mesh.create(name)
    return outcome.ok ? outcome.value.id : ''
  }
  const first = created('web')
  for (const name of ['web', 'aa/web', first]) t.like(shown(name), { value: { vm: { id: first } } })
  t.like(mesh.answer('bb-2', 'vm.stop', { name: 'aa/web', kill: true }), { value: { state: 'stopped' } })
  mesh.run(15_000)
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { name: 'www' }, dryRun: false })
  t.like(shown('www'), { value: { vm: { id: first } } })
  mesh.run(15_000)
  mesh.value('aa-1', 'vm.delete', { name: 'www' })
  const second = created('www')
  t.like(shown('www'), { value: { vm: { id: second } } })
  for (const name of ['wwx', 'bb/www']) t.like(shown(name), { failure: { code: 'NOT_FOUND', name } })
})

test('a name that is not found is answered within seconds, with the sites that are silent', (t) => {
  const mesh = new Mesh()
  mesh.cluster.network.cutSite('aa')
  const startedMs = mesh.world.nowMs
  t.like(mesh.answer('bb-2', 'vm.show', { name: 'web' }), {
    failure: { code: 'NOT_FOUND', silent: ['site aa'] },
  })
  t.true(mesh.world.nowMs - startedMs < 2_500)
})

test('a command at the old site reaches a VM that has moved, while the log there still has its mark', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  for (const name of ['aa-1', 'aa-2']) {
    const { agreement } = mesh.context(name)
    const propose = agreement.proposeSite.bind(agreement)
    agreement.proposeSite = (command, done) =>
      command.kind === 'vm-transition' && command.step.kind === 'vm-left' ? undefined : propose(command, done)
  }
  mesh.movesTo('aa-1', 'web', 'bb-1')
  t.truthy(mesh.vm('aa-2', id)?.move)
  t.like(mesh.answer('aa-2', 'vm.pause', { name: 'web' }), { value: { state: 'paused', host: 'bb-1' } })
  t.like(mesh.answer('aa-2', 'vm.stop', { name: 'web', kill: true }), {
    value: { state: 'stopped', host: 'bb-1' },
  })
  t.like(mesh.answer('aa-2', 'vm.delete', { name: 'web' }), { value: { id } })
  t.is(mesh.vm('bb-1', id), undefined)
})

test('a move whose source was restarted before its mark says to repeat it, if its VM has changed since', (t) => {
  const mesh = new Mesh([3, 2], 3)
  mesh.running('web', 'aa-3')
  mesh.context('aa-3').vms.moving.note = () => {}
  const job = mesh.move('aa-3', 'web', 'bb-1')
  mesh.phaseIs('aa-3', job, 'marking')
  mesh.host('aa-3').kill()
  mesh.run(10_000)
  mesh.answer('aa-1', 'vm.stop', { name: 'web', kill: true })
  mesh.host('aa-3').start()
  mesh.run(15_000)
  const { error, next, state } = mesh.value<JobView>('bb-2', 'job.show', { name: job })
  t.deepEqual(
    [state, error],
    ['cancelled', 'the move of web was cancelled: its source was restarted before it began'],
  )
  t.regex(next ?? '', /^godwit vm move web --to bb\/bb-1 again/)
  mesh.movesTo('aa-3', 'web', 'bb-1')
})
