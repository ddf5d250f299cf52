/** Steps that hang: each ends its operation in time, is named in `status`, and does no harm when it returns after all. */
import test from 'ava'
import type { ProblemView, VmView } from '../../../node/rpc/views.ts'
import { type StepName, STEPS, Steps } from '../../../node/reconcile/steps.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { World } from '../../../simulator/world.ts'
import { Mesh } from '../mesh.ts'
import { Tasks } from '../../../node/base/tasks.ts'

function bench(workOn?: ConstructorParameters<typeof Steps>[3]) {
  const world = new World(1)
  const late: string[] = []
  const steps = new Steps(world.clock(), new Tasks(world.clock()), (_, name) => void late.push(name), workOn)
  const begin = (name: StepName, cancel?: () => void) => {
    const step = { outcomes: [] as Outcome<void>[], end: () => {}, progressed: () => {} }
    const work = (done: Done<void>, progressed: () => void) => {
      Object.assign(step, { end: () => done(ok(undefined)), progressed })
      return cancel && { cancel }
    }
    steps.run('vm', name, work, (outcome) => void step.outcomes.push(outcome))
    return step
  }
  return { steps, late, begin, run: (ms: number) => world.run(world.nowMs + ms) }
}

test('each step fails at its deadline, once, and its late outcome goes elsewhere', (t) => {
  for (const [name, [what, , deadlineMs]] of Object.entries(STEPS)) {
    const { begin, late, run } = bench()
    const step = begin(name as StepName)
    run(deadlineMs - 10)
    t.deepEqual(step.outcomes, [], name)
    run(20)
    step.end()
    t.deepEqual(step.outcomes, [{ ok: false, failure: { code: 'TIMEOUT', what, afterMs: deadlineMs } }])
    t.deepEqual(late, [name])
  }
})

test('a start has time while the check of a file system advances, and shows it', (t) => {
  const work = { name: 'checking' as const, doneBytes: 0, totalBytes: 0 }
  const { begin, run, steps } = bench(() => ({ ...work }))
  const step = begin('guests.start')
  for (let round = 0; round < 300; round++) {
    work.doneBytes += 1024 ** 2
    run(20_000)
  }
  t.deepEqual([step.outcomes, steps.slowOf('vm')], [[], undefined])
  t.is(steps.workOf('vm'), 'its file systems are being checked: 300 MiB')
  run(STEPS['guests.start'][2])
  t.like(step.outcomes, [{ failure: { code: 'TIMEOUT' } }])
})

test('a download has time while it makes progress, and is cancelled without', (t) => {
  const { begin, run, steps } = bench()
  let cancels = 0
  const step = begin('images.fetch', () => void cancels++)
  for (let round = 0; round < 100; round++) {
    run(20_000)
    step.progressed()
  }
  t.is(steps.slowOf('vm'), undefined)
  run(31_000)
  t.is(steps.slowOf('vm')?.why, 'the next part of its download has taken more than 30 s')
  run(270_000)
  t.like(step.outcomes, [{ failure: { code: 'TIMEOUT' } }])
  t.deepEqual([cancels, step.outcomes.length, steps.slowOf('vm')], [1, 1, undefined])
})

test('while a step is late, those that it could undo are refused, and it is repeated only once', (t) => {
  const cases: [late: StepName, next: StepName, isRefused: boolean][] = [
    ['guests.start', 'disks.remove', true],
    ['guests.start', 'disks.archive', true],
    ['guests.start', 'guests.kill', false],
    ['guests.start', 'guests.start', false],
    ['disks.remove', 'disks.prepare', true],
    ['guests.kill', 'guests.start', true],
    ['userData.get', 'guests.start', false],
  ]
  for (const [first, next, isRefused] of cases) {
    const { begin, run } = bench()
    const step = begin(first)
    run(700_000)
    t.is(begin(next).outcomes.length, Number(isRefused), `${next} after ${first}`)
    run(700_000)
    if (first === next) t.like(begin(next).outcomes, [{ failure: { code: 'BUSY' } }])
    step.end()
    t.deepEqual(begin(next).outcomes, [])
  }
})

test('a start that hangs is a problem at every site, fails in time, and leaves no guest that is not wanted', (t) => {
  const mesh = new Mesh([2, 1])
  const id = mesh.running('web', 'aa-2')
  mesh.value('aa-1', 'vm.stop', { name: 'web', kill: true })
  const { hypervisor } = mesh.host('aa-2')
  const start = hypervisor.start.bind(hypervisor)
  const held: (() => void)[] = []
  hypervisor.start = (machine, done) => void held.push(() => start(machine, done))

  const started = mesh.ask<VmView>('aa-1', 'vm.start', { name: 'web' })
  mesh.run(50_000)
  const problems = (at: string): ProblemView[] => mesh.problems(at)
  for (const at of ['aa-1', 'aa-2'])
    t.like(problems(at), [
      { title: 'web at aa stays starting', text: 'The start of its guest has taken more than 30 s.' },
    ])
  t.like(problems('bb-1'), [{ kind: 'slow-vm', next: ['godwit', 'vm', 'show', 'aa/web'] }])
  mesh.run(11_000)
  t.regex(JSON.stringify(started), /HYPERVISOR.*the start of its guest hangs/)

  const stopped = mesh.ask('aa-1', 'vm.stop', { name: 'web', kill: true })
  mesh.run(70_000)
  t.like(stopped, [{ ok: false }], 'a guest may still come')
  const job = mesh.move('aa-2', 'web', 'aa-1')
  mesh.run(10_000)
  t.is(mesh.job('aa-2', job)?.state, 'running', 'nothing is promised meanwhile')

  for (const release of held) release()
  mesh.until('it has moved', () => mesh.job('aa-2', job)?.state === 'done')
  mesh.run(15_000)
  t.deepEqual(mesh.whereRuns(id), [])
  t.deepEqual(problems('aa-1'), [])
})

for (const how of ['hangs', 'fails'] as const)
  test(`while the search for running guests ${how} the peer answers, and neither stops nor moves a guest`, (t) => {
    const mesh = new Mesh([3])
    const id = mesh.running('web', 'aa-2')
    const host = mesh.host('aa-2')
    host.kill()
    const { hypervisor } = host
    const inspect = hypervisor.inspect.bind(hypervisor)
    let held = (): void => {}
    hypervisor.inspect = (done) =>
      how === 'hangs'
        ? void (held = () => inspect(done))
        : done(failed({ code: 'IO', path: 'machines', why: 'EIO' }))
    let isReady = false
    host.start(() => (isReady = true))
    mesh.until('the peer is ready', () => isReady, 35_000)
    mesh.run(15_000)
    for (const at of ['aa-1', 'aa-2']) {
      t.like(mesh.value(at, 'vm.list', {}), [{ state: 'unknown' }])
      const [problem] = mesh.problems(at)
      t.regex(
        problem?.text ?? '',
        how === 'hangs' ? /running guests has taken more than 30 s/ : /has failed.*EIO/,
      )
    }
    t.like(mesh.answer('aa-1', 'vm.pause', { name: 'web' }), { failure: { code: 'BUSY' } })
    mesh.ask('aa-2', 'vm.move', { name: 'web', to: 'aa-1', mode: 'cold' })
    mesh.run(20_000)
    t.deepEqual([mesh.whereRuns(id), mesh.context('aa-2').vms.promiseOf(id)], [['aa-2'], undefined])

    hypervisor.inspect = inspect
    held()
    mesh.run(40_000)
    t.like(mesh.value('aa-1', 'vm.list', {}), [{ state: 'running' }])
    t.is(mesh.whereRuns(id).length, 1)
    t.deepEqual(mesh.problems('aa-1'), [])
  })
