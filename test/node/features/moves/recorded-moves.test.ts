/** The job of a move whose source has died is read from the logs, at every peer. */
import test from 'ava'
import type { JobView } from '../../../../node/rpc/views.ts'
import { Mesh } from '../../mesh.ts'

for (const to of ['aa-2', 'bb-1'])
  test(`a move to ${to} is shown while its source is away, and when it is back`, (t) => {
    const sites = [
      { name: 'aa', peers: 3 },
      { name: 'bb', peers: 1 },
    ]
    const mesh = new Mesh(sites, 3)
    const id = mesh.running('web', 'aa-3')
    mesh.slowDisks(to, 3_000)
    const job = mesh.move('aa-3', 'web', to)
    const shown = (at: string, name = job): JobView => mesh.value(at, 'job.show', { name })
    mesh.phaseIs('aa-3', job, 'preparing')
    mesh.host('aa-3').kill()
    mesh.run(500)
    for (const at of ['aa-1', 'bb-1'])
      t.like(shown(at), { state: 'running', phase: 'interrupted', site: 'aa', peer: 'aa-3', recorded: true })
    t.like(mesh.answer('aa-1', 'job.cancel', { name: job }), {
      failure: { code: 'PEER_UNREACHABLE', peer: 'aa/aa-3', effect: 'none' },
    })

    // The destination has all it needs, and takes the VM without its source.
    for (let look = 0; look < 300 && shown('aa-1').state === 'running'; look++) mesh.run(100)
    t.deepEqual(mesh.whereRuns(id), [to], 'done means that the guest runs')
    mesh.host('aa-3').start()
    mesh.run(15_000)
    const done = { id: job, state: 'done', result: { to: `${to.slice(0, 2)}/${to}` } }
    for (const at of ['aa-1', 'aa-3', 'bb-1']) for (const name of [job, 'web']) t.like(shown(at, name), done)
    t.like(mesh.answer('bb-1', 'job.cancel', { name: job }), { failure: { code: 'ILLEGAL_STATE' } })
    t.like(mesh.answer('bb-1', 'job.show', { name: 'nothing' }), { failure: { code: 'NOT_FOUND' } })
  })

test('a move that was cancelled, or whose guest does not start, is not shown as done', (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'aa-2')
  const afterRestart = (job: string): JobView => {
    mesh.until('it has ended', () => mesh.job('aa-2', job)?.state !== 'running', 120_000)
    mesh.run(2_000)
    mesh.host('aa-2').kill()
    mesh.host('aa-2').start()
    mesh.run(10_000)
    return mesh.value('aa-2', 'job.show', { name: job })
  }
  const first = mesh.move('aa-2', 'web', 'bb-1')
  mesh.phaseIs('aa-2', first, 'stopping')
  mesh.value('aa-2', 'job.cancel', { name: first })
  t.like(afterRestart(first), { state: 'cancelled', code: 'MOVE_CANCELLED', recorded: undefined })
  mesh.host('bb-1').hypervisor.refuse = 'no memory'
  const failed = afterRestart(mesh.move('aa-2', 'web', 'bb-1'))
  t.like(failed, {
    error: 'web has moved to bb/bb-1, but does not run there: no memory',
    recorded: undefined,
  })
})
