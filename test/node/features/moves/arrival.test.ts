/** A move has succeeded once the guest runs at the destination, and not before. */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

test('a move whose guest does not start at the destination fails, with the reason and the way back', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const there = mesh.host('bb-1').hypervisor
  there.refuse = 'the disk of this host is broken'
  const job = mesh.move('aa-1', 'web', 'bb-1')
  mesh.until('the move has ended', () => mesh.job('aa-1', job)?.state !== 'running')
  const { state, code, error = '', next } = mesh.job('aa-1', job) ?? {}
  t.deepEqual([state, code, next], ['failed', 'MOVED_NOT_RUNNING', 'godwit vm move web --to aa/aa-1'])
  t.regex(error, /^web has moved to bb\/bb-1, but does not run there: .*the disk of this host is broken/)
  // It was taken, so the source may not run it again.
  t.deepEqual(mesh.whereRuns(id), [])
  mesh.movesTo('bb-1', 'web', 'aa/aa-1')
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
})

test('a stopped VM has arrived once it is placed there', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.value('aa-1', 'vm.stop', { name: 'web', kill: false })
  mesh.until('it has stopped', () => mesh.whereRuns(id).length === 0)
  mesh.host('bb-1').hypervisor.refuse = 'the disk of this host is broken'
  mesh.movesTo('aa-1', 'web', 'bb-1')
  t.is(mesh.vm('bb-1', id)?.wanted, 'stopped')
})

test('from the take on, commands find the VM at its new site; once it is deleted there, at none', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.run(5_000)
  mesh.value('aa-1', 'vm.move', { name: 'web', to: 'bb-2', mode: 'live' })
  mesh.until('it is taken', () => mesh.handOver('bb-2', id)?.state === 'taken')
  const { observation } = mesh.context('bb-2')
  const { site } = mesh.context('aa-1').config.identity
  const digest = observation.digest.bind(observation)
  const old = observation.digest(site)
  // The old site's next digest is late.
  observation.digest = (of) => (of === site ? old : digest(of))
  t.like(mesh.answer('bb-2', 'vm.stop', { name: 'web', kill: true }), {
    ok: true,
    value: { site: 'bb', state: 'stopped' },
  })
  mesh.value('bb-2', 'vm.delete', { name: id })
  mesh.until('it is gone', () => mesh.vm('bb-2', id) === undefined)
  t.like(mesh.answer('bb-2', 'vm.pause', { name: id }), { ok: false, failure: { code: 'NOT_FOUND' } })
})
