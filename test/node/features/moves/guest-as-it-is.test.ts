/** A move takes the machine that runs and the state that its guest is in. A mode that was named is kept, or the move is refused. */
import test from 'ava'
import { describeFailure, nextStep } from '../../../../protocols/errors.ts'
import type { JobView, VmView } from '../../../../node/rpc/views.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'
import { Mesh } from '../../mesh.ts'

const begin = (mesh: Mesh, terms: object, at = 'aa-1'): string =>
  mesh.value<{ job: string }>(at, 'vm.move', { name: 'web', to: 'bb-1', mode: 'auto', ...terms }).job

function ended(mesh: Mesh, job: string, at = 'aa-1'): JobView {
  mesh.until('the move has ended', () => mesh.job(at, job)?.state !== 'running', 120_000)
  return mesh.job(at, job) as JobView
}

function refusal(mesh: Mesh, terms: object): string {
  const outcome = mesh.answer('aa-1', 'vm.move', { name: 'web', to: 'bb-1', mode: 'auto', ...terms })
  return outcome.ok ? 'accepted' : `${describeFailure(outcome.failure)}; ${nextStep(outcome.failure)}`
}

const shown = (mesh: Mesh, at: string): VmView =>
  mesh.value<{ vm: VmView }>(at, 'vm.show', { name: 'web' }).vm
const boots = (mesh: Mesh, id: string): number =>
  mesh.world.trace.filter((line) => line.includes(`${id} runs under`)).length
const countOf = (mesh: Mesh, id: string): number | undefined =>
  mesh.guests().find(({ vm }) => vm === id)?.count

function restart(mesh: Mesh, name: string): void {
  mesh.host(name).kill()
  mesh.run(1_000)
  mesh.host(name).start()
}

test('a paused guest arrives paused without having run: between sites, inside one, and over a restart of the destination', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.run(3_000)
  mesh.value('aa-1', 'vm.pause', { name: 'web' })
  const count = countOf(mesh, id)
  const terms = { name: 'web', to: 'bb-1', mode: 'live', window: { from: 120, until: 240 } }
  t.like(mesh.value('aa-1', 'vm.forecast', terms), {
    mode: 'live',
    downtimeSeconds: 0,
    window: '02:00-04:00 UTC',
  })
  t.like(ended(mesh, begin(mesh, { mode: 'live' })), {
    state: 'done',
    standstillMs: null,
    result: { mode: 'live', guest: 'paused' },
  })
  mesh.run(3_000)
  t.like(shown(mesh, 'bb-1'), { state: 'paused', host: 'bb-1' })

  const job = begin(mesh, { to: 'bb-2', pauseMsMax: 500 }, 'bb-1')
  mesh.until('it is taken', () => mesh.vm('bb-1', id)?.host === mesh.host('bb-2').terms.id)
  restart(mesh, 'bb-2')
  t.is(ended(mesh, job, 'bb-1').state, 'done')
  mesh.run(3_000)
  t.like(shown(mesh, 'bb-2'), { state: 'paused', host: 'bb-2' })
  t.deepEqual([countOf(mesh, id), boots(mesh, id)], [count, 1])

  mesh.value('bb-2', 'vm.resume', { name: 'web' })
  mesh.run(1_000)
  t.true((countOf(mesh, id) ?? 0) > (count ?? 0))
})

test('a paused guest stays paused when its move fails after the offer, and a cold move pauses it again', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.value('aa-1', 'vm.pause', { name: 'web' })
  const count = countOf(mesh, id)
  mesh.host('bb-1').hypervisor.load = () => false
  t.is(ended(mesh, begin(mesh, { mode: 'warm' })).state, 'failed')
  mesh.run(5_000)
  t.like(shown(mesh, 'aa-1'), { state: 'paused', host: 'aa-1' })
  t.is(countOf(mesh, id), count)

  t.like(ended(mesh, begin(mesh, { mode: 'cold' })), {
    state: 'done',
    result: { mode: 'cold', guest: 'paused' },
  })
  mesh.run(3_000)
  t.like(shown(mesh, 'bb-1'), { state: 'paused', host: 'bb-1' })
})

test('a guest that falls asleep while its memory crosses arrives asleep', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const job = begin(mesh, {})
  mesh.phaseIs('aa-1', job, 'copying')
  mesh.host('aa-1').hypervisor.suspendGuest(id)
  t.like(ended(mesh, job), { state: 'done', result: { mode: 'live', guest: 'asleep' } })
  mesh.run(3_000)
  t.like(shown(mesh, 'bb-1'), { state: 'asleep', host: 'bb-1' })
  t.is(boots(mesh, id), 1)
})

test('where its memory cannot cross, a paused guest moves only in mode cold', (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'aa-1')
  Object.assign(mesh.context('bb-1').ports.drivers.main.transfer as object, { platform: () => undefined })
  mesh.value('aa-1', 'vm.pause', { name: 'web' })
  t.regex(
    refusal(mesh, { mode: 'auto' }),
    /it is paused, and would have to be shut down: .*--to bb-1 --mode cold$/,
  )
  for (const terms of [{ mode: 'live' }, { mode: 'warm' }, { pauseMsMax: 500 }])
    t.regex(refusal(mesh, terms), /it cannot run meanwhile/)
  t.like(shown(mesh, 'aa-1'), { state: 'paused' })
})

for (const [mode, phase, to] of [
  ['live', 'copying', 'bb-1'],
  ['cold', 'seeding', 'aa-2'],
] as const)
  test(`a guest that shuts itself down while its ${mode} move is ${phase} arrives stopped, also after a restart of the source`, (t) => {
    const mesh = new Mesh()
    const id = mesh.running('web', 'aa-1')
    mesh.run(3_000)
    const job = begin(mesh, { mode, to, bwlimit: 16_000 })
    mesh.phaseIs('aa-1', job, phase)
    mesh.host('aa-1').hypervisor.shutDownGuest(id)
    mesh.run(100)
    restart(mesh, 'aa-1')
    mesh.until('the move is resumed', () => mesh.host('aa-1').running && mesh.job('aa-1', job) !== undefined)
    t.like(ended(mesh, job), { state: 'done', standstillMs: null, result: { guest: 'off' } })
    mesh.run(5_000)
    t.like(shown(mesh, to), { state: 'stopped', wanted: 'stopped', host: to })
    t.is(boots(mesh, id), 1)
    t.like(mesh.value(to, 'vm.start', { name: 'web' }), { state: 'running' })
  })

test('a shutdown that the move has asked for is not the wish of the guest, also after a restart of the source', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.host('aa-1').hypervisor.hangGuest(id)
  const job = begin(mesh, { mode: 'cold', bwlimit: 16_000 })
  mesh.phaseIs('aa-1', job, 'stopping')
  mesh.run(100)
  restart(mesh, 'aa-1')
  mesh.until('it is back', () => mesh.host('aa-1').running)
  mesh.host('aa-1').hypervisor.shutDownGuest(id)
  mesh.until('it runs there', () => mesh.whereRuns(id)[0] === 'bb-1', 60_000)
  t.pass()
})

test('a change that waits for the next start still waits at the destination', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.value('aa-1', 'vm.set', {
    name: 'web',
    changes: { memoryMiB: 128, cpus: 2, cpuModel: 'kvm64' },
    dryRun: false,
  })
  const machineOn = (host: string): object => specOf({ spec: mesh.context(host).vms.startedSpec(id) ?? '' })
  const before = machineOn('aa-1')
  t.like(ended(mesh, begin(mesh, {})), { state: 'done', result: { mode: 'live' } })
  mesh.run(3_000)
  t.deepEqual(machineOn('bb-1'), before)
  mesh.value('bb-1', 'vm.restart', { name: 'web' })
  t.like(machineOn('bb-1'), { memoryMiB: 128, cpus: 2, cpuModel: 'kvm64' })
})

test('the destination needs room for the machine that runs, also when the next one is smaller', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.running('db', 'bb-1')
  mesh.value('bb-1', 'vm.set', { name: 'db', changes: { memoryMiB: 16_384 - 128 }, dryRun: false })
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { memoryMiB: 64 }, dryRun: false })
  t.regex(refusal(mesh, { mode: 'live' }), /256 MiB of memory wanted, 128 of 16384 free/)
  t.is(ended(mesh, begin(mesh, { mode: 'cold' })).state, 'done')
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
})

test('a change that is committed while a move begins is not undone by it', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const job = begin(mesh, {})
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { policy: 'pinned' }, dryRun: false })
  t.like(ended(mesh, job), { state: 'cancelled' })
  mesh.until('its mark is gone', () => mesh.vm('aa-1', id)?.move === undefined)
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  for (const terms of [{}, { to: 'auto' }, { to: 'bb', mode: 'cold' }])
    t.regex(refusal(mesh, terms), /it is pinned to its host; godwit vm set web --policy autonomous/)
})

test('without autostart a guest that came with its memory stays off after a power cut, and a move leaves it off', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { autostart: false }, dryRun: false })
  ended(mesh, begin(mesh, { mode: 'live' }))
  mesh.run(5_000)
  mesh.host('bb-1').cutPower()
  mesh.host('bb-1').start()
  mesh.run(15_000)
  t.like(shown(mesh, 'bb-1'), { state: 'stopped', why: 'autostart is off' })
  t.is(ended(mesh, begin(mesh, { to: 'aa-2' }, 'bb-1'), 'bb-1').state, 'done')
  mesh.run(5_000)
  t.like(shown(mesh, 'aa-2'), { state: 'stopped', host: 'aa-2' })
  t.is(boots(mesh, id), 1)
})
