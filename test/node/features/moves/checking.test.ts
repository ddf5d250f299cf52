/** `vm move --check`: a VM that does not do its work at the destination moves back, and runs once all the time. */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

const CHECK = 'pg_isready'

/** Its check fails on every other host. */
function begin(terms: object): { mesh: Mesh; id: string; job: string } {
  const mesh = new Mesh()
  const id = mesh.running('db', 'aa-1')
  for (const host of mesh.cluster.hosts) if (host.terms.name !== 'aa-1') host.failing.add(CHECK)
  const params = { name: 'db', checks: ['true', CHECK], ...terms }
  return { mesh, id, job: mesh.value<{ job: string }>('aa-1', 'vm.move', params).job }
}

for (const [to, mode, there] of [
  ['bb-1', 'live', 'bb/bb-1'],
  ['bb-1', 'cold', 'bb/bb-1'],
  ['auto', 'live', 'aa/aa-2'],
] as const)
  test(`${mode} to ${to}: a VM that fails its check moves back`, (t) => {
    const { mesh, id, job } = begin({ to, mode })
    mesh.phaseIs('aa-1', job, 'checking')
    t.deepEqual(mesh.whereRuns(id), [there.slice(3)])
    mesh.until('it moves back', () => mesh.job('aa-1', job)?.phase === 'returning', 200_000)
    const before = mesh.guests().find(({ vm }) => vm === id)?.count ?? Infinity
    mesh.until('it is over', () => mesh.job('aa-1', job)?.state !== 'running', 60_000)
    const { code, error, result } = mesh.job('aa-1', job) ?? {}
    t.is(code, 'CHECK_FAILED')
    t.is(error, `db failed the check command 2 on ${there}: exit status 1. It is back on aa/aa-1`)
    t.is(result?.['to'], 'aa/aa-1')
    mesh.run(10_000)
    t.deepEqual(mesh.whereRuns(id), ['aa-1'])
    // The memory that this host had before the move counts no further than that.
    if (mode === 'live') t.true((mesh.guests().find(({ vm }) => vm === id)?.count ?? 0) > before)
  })

test('a VM that is to stay is only reported', (t) => {
  const { mesh, id, job } = begin({ to: 'bb-1', mode: 'live', ifCheckFails: 'stay' })
  mesh.until('it is over', () => mesh.job('aa-1', job)?.state === 'failed', 120_000)
  t.regex(mesh.job('aa-1', job)?.error ?? '', /exit status 1\. It is still on bb\/bb-1$/)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
})

test('a VM that works stays, and the job ends after a minute', (t) => {
  const { mesh, id, job } = begin({ to: 'bb-1', mode: 'live', checks: ['true'] })
  mesh.phaseIs('aa-1', job, 'checking')
  const ms = mesh.until('it is over', () => mesh.job('aa-1', job)?.state === 'done', 120_000)
  t.true(ms >= 59_000 && ms < 70_000, `${ms} ms`)
  t.is(mesh.job('aa-1', job)?.result['checked'], 'command 1')
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
})

test('a VM that is stopped or cancelled meanwhile stays', (t) => {
  const { mesh, id, job } = begin({ to: 'bb-1', mode: 'live' })
  mesh.phaseIs('aa-1', job, 'checking')
  mesh.value('bb-1', 'vm.stop', { name: 'db', kill: false })
  mesh.until('it is over', () => mesh.job('aa-1', job)?.state === 'failed')
  t.is(mesh.job('aa-1', job)?.code, 'CHECK_UNFINISHED')
  t.is(mesh.vm('bb-1', id)?.host, mesh.host('bb-1').terms.id)

  const next = begin({ to: 'bb-1', mode: 'live' })
  next.mesh.phaseIs('aa-1', next.job, 'checking')
  next.mesh.value('aa-1', 'job.cancel', { name: next.job, force: false })
  t.is(next.mesh.job('aa-1', next.job)?.state, 'cancelled')
  next.mesh.run(90_000)
  t.deepEqual(next.mesh.whereRuns(next.id), ['bb-1'])
})

test('after a restart of the source the checks go on if the VM had not moved, else it stays', (t) => {
  for (const phase of ['updating', 'promising', 'checking']) {
    const { mesh, id, job } = begin({ to: 'bb-1', mode: 'live' })
    mesh.phaseIs('aa-1', job, phase)
    mesh.host('aa-1').kill()
    mesh.run(1_000)
    mesh.host('aa-1').start()
    mesh.run(150_000)
    t.deepEqual(mesh.whereRuns(id), [phase === 'checking' ? 'bb-1' : 'aa-1'], phase)
  }
})

test('a check that fails before the move refuses it', (t) => {
  const mesh = new Mesh()
  mesh.running('db', 'aa-1')
  mesh.host('aa-1').failing.add(CHECK)
  const outcome = mesh.answer('aa-1', 'vm.move', { name: 'db', to: 'bb-1', mode: 'auto', checks: [CHECK] })
  t.like(outcome, {
    failure: { code: 'MOVE_REFUSED', why: 'the check command 1 fails on aa-1 already: exit status 1' },
  })
  mesh.value('aa-1', 'vm.stop', { name: 'db', kill: false })
  const off = mesh.answer('aa-1', 'vm.move', { name: 'db', to: 'bb-1', mode: 'auto', checks: [CHECK] })
  t.like(off, { failure: { why: 'it does not run, so there is nothing to check' } })
})
