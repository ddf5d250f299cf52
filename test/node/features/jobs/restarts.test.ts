/** Jobs after a restart of their peer: they go on or say why not, and every peer shows their end for a week. */
import test from 'ava'
import { Jobs } from '../../../../node/toolkit/jobs/jobs.ts'
import type { Answer } from '../../../../node/rpc/operations.ts'
import type { JobView } from '../../../../node/rpc/views.ts'
import { JOB_KEPT_MS, JOBS_KEPT } from '../../../../protocols/limits.ts'
import { failed, ok } from '../../../../protocols/outcome.ts'
import { World } from '../../../../simulator/world.ts'
import type { Store } from '../../../../storage/store.ts'
import { Mesh } from '../../mesh.ts'

const shown = (mesh: Mesh, at: string, name: string): JobView => mesh.value(at, 'job.show', { name })

function afterPowerCut(mesh: Mesh, peer: string, job: string): JobView {
  mesh.host(peer).cutPower()
  mesh.run(1_000)
  mesh.host(peer).start()
  mesh.until(
    'the job has ended',
    () => (mesh.host(peer).node?.context.jobs.get(job)?.endedAt ?? null) !== null,
    120_000,
  )
  return shown(mesh, peer, job)
}

test('a move whose source dies at any moment after its id was answered ends as done', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-2')
  const phases = new Set<string | undefined>()
  let from = 'aa-2'
  for (const phase of ['', 'intending', 'marking', 'seeding', 'stopping', 'offering', 'taken']) {
    const to = from === 'aa-2' ? 'bb-2' : 'aa-2'
    const job = mesh.move(from, 'web', to)
    if (phase !== '') mesh.phaseIs(from, job, phase)
    phases.add(mesh.job(from, job)?.phase)
    t.like(afterPowerCut(mesh, from, job), { state: 'done', recorded: undefined }, phase)
    mesh.run(5_000)
    t.deepEqual(mesh.whereRuns(id), [to], phase)
    from = to
  }
  t.true(phases.has('reserving'))
})

test('a move that was being cancelled, or whose checks were cut short, does not end as done', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.slowDisks('bb-1', 3_000)
  const cancelled = mesh.move('aa-1', 'web', 'bb-1', { bwlimit: 10_000 })
  mesh.phaseIs('aa-1', cancelled, 'seeding')
  mesh.context('aa-1').agreement.proposeMesh = () => {}
  mesh.value('aa-1', 'job.cancel', { name: cancelled })
  mesh.run(2_000)
  t.like(afterPowerCut(mesh, 'aa-1', cancelled), { state: 'cancelled' })
  mesh.run(10_000)
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])

  const checked = { name: 'web', to: 'bb-1', mode: 'auto', checks: ['true'] }
  const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move', checked)
  mesh.phaseIs('aa-1', job, 'checking')
  t.like(afterPowerCut(mesh, 'aa-1', job), { state: 'failed', code: 'CHECK_UNFINISHED' })
})

test('a pull goes on, another job says what to type, and every peer lists both', (t) => {
  const mesh = new Mesh()
  const start = (method: string, params: object): string =>
    mesh.value<{ job: string }>('bb-2', method, params).job
  const pull = start('image.pull', { name: 'aa/base', from: [], as: '', bwlimit: 10_000 })
  t.is(mesh.job('bb-2', pull)?.state, 'running')
  t.like(afterPowerCut(mesh, 'bb-2', pull), { state: 'done', result: { name: 'base' } })
  mesh.run(2_000)
  mesh.context('bb-2').ports.images.export = () => ({ cancel: () => {} })
  const exported = start('image.export', { name: 'base', path: 'out.raw', format: 'raw' })
  t.like(afterPowerCut(mesh, 'bb-2', exported), {
    state: 'failed',
    error: 'the export of base was interrupted by a restart of bb-2',
    next: 'godwit image export base again, with the same arguments',
  })
  mesh.host('aa-2').kill()
  mesh.run(5_000)
  const { jobs, missing } = mesh.value<Answer<'job.list-all'>>('aa-1', 'job.list-all', {})
  t.deepEqual(
    jobs.map(({ kind, peer, site, state }) => `${kind} ${site}/${peer} ${state}`),
    ['image-export bb/bb-2 failed', 'image-pull bb/bb-2 done', 'image-import aa/aa-1 done'],
  )
  t.deepEqual(missing, ['aa-2'])
  t.is(shown(mesh, 'aa-1', 'base').id, exported)
  for (const at of ['aa-1', 'bb-1'])
    for (const method of ['job.show', 'job.cancel'] as const)
      t.like(mesh.answer(at, method, { name: 'nothing' }), {
        failure: {
          code: 'JOB_UNWATCHED',
          peer: 'aa-2',
          meanwhile: 'it does not answer, and no other peer has that job',
        },
      })

  const many = mesh.context('bb-1').jobs
  for (let at = 0; at < 500; at++) many.begin(`01JD${String(at).padStart(22, '0')}`, 'image-verify', 'base')
  t.is(mesh.value<Answer<'job.list-all'>>('aa-1', 'job.list-all', {}).jobs.length, 503, 'in several answers')
})

function stored() {
  const world = new World(1)
  const disk = { records: new Map<string, Uint8Array>(), writes: 0, isFull: false }
  const store: Store = {
    recovered: () => [...disk.records],
    write(ops, _, done) {
      disk.writes++
      if (disk.isFull) return done(failed({ code: 'DISK_FULL', path: 'store' }))
      for (const op of ops)
        if (op.kind === 'put') disk.records.set(op.key, op.value)
        else if (op.kind === 'del') disk.records.delete(op.key)
      done(ok(undefined))
    },
  }
  const open = (): Jobs => new Jobs({ clock: world.clock(), store, events: { record: () => {} } }, 'quay')
  const run = (jobs: Jobs, id: string): void => {
    jobs.begin(id, 'image-verify', 'base')
    jobs.end(id, undefined)
  }
  return { disk, open, run, world }
}

test('records are bounded in age and number, and progress writes none', (t) => {
  const { disk, open, run, world } = stored()
  const jobs = open()
  jobs.begin('running', 'image-pull', 'base')
  for (let doneBytes = 0; doneBytes < 100; doneBytes++)
    jobs.progress('running', { phase: 'pulling', doneBytes })
  t.is(disk.writes, 1)
  run(jobs, 'old')
  world.run(JOB_KEPT_MS - 1_000)
  t.is(open().get('old')?.state, 'done')
  world.run(JOB_KEPT_MS + 1_000)
  t.is(open().get('old'), undefined)
  for (let at = 0; at < JOBS_KEPT + 5; at++) run(jobs, `new ${at}`)
  t.is(disk.records.size, JOBS_KEPT + 1)
  t.is(open().get('running')?.phase, 'interrupted')
})

test('a full disk stops no job, and a damaged record no peer', (t) => {
  const { disk, open, run, world } = stored()
  const jobs = open()
  disk.isFull = true
  jobs.begin('J', 'image-export', 'base')
  let isAnswered = false
  jobs.accept('J', undefined, () => (isAnswered = true))
  t.true(isAnswered)
  jobs.end('J', undefined)
  disk.isFull = false
  world.run(60_000)
  t.is(open().get('J')?.state, 'done')

  disk.records.get('job/J')?.fill(0, 20, 24)
  run(open(), 'K')
  t.deepEqual([...disk.records.keys()], ['job/K'])
})
