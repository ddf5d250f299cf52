/** What a guest has in its memory, and has written last, is kept through faults around the take. A move that has lost it says so. */
import test from 'ava'
import { type Done, failed } from '../../../../protocols/outcome.ts'
import { Mesh } from '../../mesh.ts'

const bootsOf = (mesh: Mesh, id: string, sinceMs: number): string[] =>
  mesh.world.trace.filter((line) => line.includes(`${id} runs under`) && Number.parseFloat(line) > sinceMs)

const stateOn = (mesh: Mesh, host: string, id: string): string | undefined =>
  mesh.host(host).hypervisor.host.guests.get(id)?.state

const begin = (mesh: Mesh, at: string, to: string): string =>
  mesh.value<{ job: string }>(at, 'vm.move', { name: 'web', to, mode: 'live' }).job

const DELAYS_MS = process.env['GODWIT_LONG'] === '1' ? [0, 2, 5, 10, 20, 40, 80] : [2, 40]

for (const to of ['aa-2', 'bb-1', 'bb-2'])
  test(`a restart of the peer of ${to} around the take does not boot the guest`, (t) => {
    for (const afterMs of DELAYS_MS) {
      const mesh = new Mesh()
      const id = mesh.running('web', 'aa-1')
      begin(mesh, 'aa-1', to)
      const sinceMs = mesh.world.nowMs
      mesh.until('its memory is there', () => stateOn(mesh, to, id) === 'held')
      mesh.run(afterMs)
      mesh.host(to).kill()
      mesh.run(2_000)
      mesh.host(to).start()
      mesh.until('it runs', () => mesh.whereRuns(id).length > 0, 60_000)
      t.deepEqual(bootsOf(mesh, id, sinceMs), [], `after ${afterMs} ms`)
    }
  })

test('the source keeps the memory until the guest runs at the destination', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const job = begin(mesh, 'aa-1', 'bb-1')
  mesh.until('it is taken', () => mesh.handOver('aa-1', id)?.state === 'taken')
  mesh.host('bb-1').kill()
  mesh.run(20_000)
  t.is(stateOn(mesh, 'aa-1', id), 'held')
  mesh.host('bb-1').start()
  mesh.until('it is done', () => mesh.job('aa-1', job)?.state === 'done')
  mesh.run(1_000)
  t.deepEqual([stateOn(mesh, 'aa-1', id), stateOn(mesh, 'bb-1', id)], [undefined, 'running'])
})

test('a move whose guest had to boot at the destination fails', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const job = begin(mesh, 'aa-1', 'bb-1')
  const sinceMs = mesh.world.nowMs
  mesh.until('it is taken', () => mesh.handOver('aa-1', id)?.state === 'taken')
  t.is(stateOn(mesh, 'bb-1', id), 'held')
  mesh.host('bb-1').hypervisor.crashGuest(id)
  mesh.until('it has ended', () => mesh.job('aa-1', job)?.state !== 'running', 120_000)
  t.is(bootsOf(mesh, id, sinceMs).length, 1)
  t.like(mesh.job('aa-1', job), { state: 'failed', code: 'MOVED_WITHOUT_MEMORY', result: { mode: 'cold' } })
})

test('a move says that its guest has crashed at the source meanwhile, and the next move does not', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const job = begin(mesh, 'aa-1', 'bb-1')
  mesh.phaseIs('aa-1', job, 'copying')
  mesh.host('aa-1').hypervisor.crashGuest(id)
  mesh.until('it has ended', () => mesh.job('aa-1', job)?.state !== 'running', 120_000)
  t.like(mesh.job('aa-1', job), { state: 'done', result: { crashed: 'during the move: the guest crashed' } })

  mesh.run(5_000)
  const back = begin(mesh, 'bb-1', 'aa-1')
  mesh.until('it is back', () => mesh.job('bb-1', back)?.state === 'done', 120_000)
  t.is(mesh.job('bb-1', back)?.result['crashed'], undefined)
})

test('a destination that has missed the cancel of a move does not take a later move to another site for its own', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const { network } = mesh.cluster
  const job = begin(mesh, 'aa-1', 'aa-2')
  mesh.phaseIs('aa-1', job, 'copying')
  // It still follows the mesh's log, through the other site.
  network.cut(mesh.host('aa-1').terms.id, mesh.host('aa-2').terms.id)
  mesh.value('aa-1', 'job.cancel', { name: job, force: false })
  mesh.until('it is cancelled', () => mesh.vm('aa-1', id)?.move === undefined, 60_000)
  mesh.run(2_000)
  mesh.movesTo('aa-1', 'web', 'bb-1')
  mesh.until('it has learnt of the new home', () => mesh.handOver('aa-2', id)?.state === 'taken', 60_000)
  mesh.run(2_000)
  network.heal()
  mesh.until('its machine is gone', () => stateOn(mesh, 'aa-2', id) === undefined, 60_000)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
})

test('a move waits until a busy host knows the CPU of its guest, and is then live', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const { transfer } = mesh.context('aa-1').ports.drivers.of(id)
  const engine = transfer?.engine(id)
  const knownMs = mesh.world.nowMs + 3_000
  Object.assign(transfer ?? {}, { engine: () => (mesh.world.nowMs < knownMs ? undefined : engine) })
  const job = begin(mesh, 'aa-1', 'bb-1')
  mesh.until('it is done', () => mesh.job('aa-1', job)?.state === 'done')
  t.like(mesh.job('aa-1', job), { result: { mode: 'live' } })
})

test('a destination whose disk fills up during the copy is named, and the guest runs on', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const full = failed({ code: 'DISK_FULL', path: 'a file', isAtDestination: true })
  Object.assign(mesh.context('aa-1').ports.drivers.of(id).transfer ?? {}, {
    send(...terms: unknown[]) {
      mesh.world.after(1, () => (terms.at(-1) as Done<never>)(full))
      return { cancel() {} }
    },
  })
  const job = begin(mesh, 'aa-1', 'bb-1')
  mesh.until('it has failed', () => mesh.job('aa-1', job)?.code === 'DISK_FULL', 120_000)
  t.regex(mesh.job('aa-1', job)?.error ?? '', /^web cannot move to (bb\/)?bb-1, whose disk is full/)
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
})
