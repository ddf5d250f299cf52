/** A guest that moves while it runs: both ends hold its memory until the log has decided, and it runs at one of them. */
import test from 'ava'
import type { GuestTransfer } from '../../../../node/drivers/guest-transfer.ts'
import { checkLeftovers } from '../../../../simulator/checkers/leftovers.ts'
import type { Mesh as AnyMesh } from '../../mesh.ts'
import { Mesh } from '../../mesh.ts'
import { longUnless } from '../../../tier.ts'

const countOf = (mesh: AnyMesh, id: string): number => mesh.guests().find(({ vm }) => vm === id)?.count ?? -1

function begin(mesh: AnyMesh, name = 'web', to = 'bb-1'): string {
  return mesh.value<{ job: string }>('aa-1', 'vm.move', { name, to, mode: 'live' }).job
}

test('it is paused for a moment, and counts on at the destination', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.run(5_000)
  const job = begin(mesh)
  mesh.phaseIs('aa-1', job, 'copying')
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  const before = countOf(mesh, id)
  mesh.until('it is done', () => mesh.job('aa-1', job)?.state === 'done')
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
  t.true(countOf(mesh, id) > before)
  const pausedMs = mesh.job('aa-1', job)?.standstillMs ?? Infinity
  t.true(pausedMs < 1_000, `${pausedMs} ms`)
  mesh.run(5_000)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
  t.true(countOf(mesh, id) > before + 40)
})

test('while a move that hangs keeps it paused, no peer says that it runs', (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'aa-1')
  const ends: (() => void)[] = []
  const send: GuestTransfer['send'] = (vm, { stopped }, _progress, done) => {
    stopped?.(true)
    ends.push(() => done({ ok: false, failure: { code: 'HYPERVISOR', vm, why: 'the link was cut' } }))
    return { cancel: () => {} }
  }
  Object.assign(mesh.context('aa-1').ports.drivers.main.transfer as object, { send })
  const stateAt = (host: string): string =>
    mesh.value<{ state: string }[]>(host, 'vm.list', {})[0]?.state ?? ''
  begin(mesh)
  mesh.until('it is paused', () => ends.length > 0)
  t.is(stateAt('aa-1'), 'running')
  mesh.run(1_100)
  t.is(stateAt('aa-1'), 'moving')
  mesh.until('the other site knows', () => stateAt('bb-1') === 'paused', 3_000)
  ends[0]?.()
  t.is(stateAt('aa-1'), 'running')
  mesh.run(1_000)
  t.regex(JSON.stringify(mesh.value('aa-1', 'events', { vm: 'web' })), /has failed: .*the link was cut/)
})

test('its memory keeps to the limit of the move as well', (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'aa-1')
  const { transfer: guestTransfer } = mesh.context('bb-1').ports.drivers.main
  const limits: unknown[] = []
  const receive = guestTransfer?.receive.bind(guestTransfer)
  Object.assign(guestTransfer as object, {
    receive: (...args: Parameters<GuestTransfer['receive']>) => {
      limits.push(args[1].bytesPerSecond)
      receive?.(...args)
    },
  })
  const terms = { name: 'web', to: 'bb-1', mode: 'live', bwlimit: 50_000 }
  const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move', terms)
  mesh.until('it has moved', () => mesh.job('aa-1', job)?.state === 'done', 120_000)
  t.deepEqual(limits, [50_000])
})

test('the data is sent at once, and the guest changes hosts in the hours that were asked for', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const nowMinute = new Date(mesh.context('aa-1').ports.clock.wallMs())
  const from = (nowMinute.getUTCHours() * 60 + nowMinute.getUTCMinutes() + 3) % 1_440
  const terms = { name: 'web', to: 'bb-1', mode: 'auto', window: { from, until: (from + 30) % 1_440 } }
  const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move', terms)
  mesh.phaseIs('aa-1', job, 'waiting')
  mesh.run(60_000)
  t.is(mesh.job('aa-1', job)?.phase, 'waiting')
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  mesh.until('it has moved', () => mesh.job('aa-1', job)?.state === 'done', 180_000)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
})

test('a warm move carries the memory too, and says that it was warm', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move', { name: 'web', to: 'bb-1', mode: 'warm' })
  mesh.phaseIs('aa-1', job, 'copying')
  mesh.until('it is done', () => mesh.job('aa-1', job)?.state === 'done')
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
  t.like(mesh.job('aa-1', job), { result: { mode: 'warm' } })
})

for (const ending of ['done', 'cancelled'] as const)
  test(`a guest changes hosts only when the move before it is ${ending}, also one from another host`, (t) => {
    const mesh = new Mesh()
    const db = mesh.running('db', 'aa-2')
    const web = mesh.running('web', 'aa-1')
    const first = mesh.move('aa-2', 'db', 'bb-1', { bwlimit: 8_000 })
    mesh.phaseIs('aa-2', first, 'seeding')
    const terms = { name: 'web', to: 'bb-1', mode: 'auto', after: [first] }
    const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move', terms)
    mesh.phaseIs('aa-1', job, 'waiting')
    if (ending === 'cancelled') mesh.ask('aa-2', 'job.cancel', { name: first, force: false })
    mesh.until('web has moved', () => mesh.whereRuns(web)[0] === 'bb-1', 120_000)
    t.is(mesh.job('aa-2', first)?.state, ending)
    t.deepEqual(mesh.whereRuns(db), [ending === 'done' ? 'bb-1' : 'aa-2'])
  })

test('a machine that is ready only after the move was cancelled does not stay', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.slowDisks('bb-1', 3_000)
  const job = begin(mesh)
  mesh.phaseIs('aa-1', job, 'readying')
  // It has its disks, and is about to start.
  mesh.until('there are disks', () => mesh.host('bb-1').disks.has(id))
  mesh.ask('aa-1', 'job.cancel', { name: job, force: false })
  mesh.run(15_000)
  t.is(mesh.job('aa-1', job)?.state, 'cancelled')
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  t.is(mesh.host('bb-1').hypervisor.host.guests.size, 0)
  t.false(mesh.host('bb-1').disks.has(id))
})

test('a guest that crashes and starts again meanwhile is not shut down for its move', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.slowDisks('bb-1', 6_000)
  const job = begin(mesh)
  mesh.phaseIs('aa-1', job, 'readying')
  const { hypervisor } = mesh.host('aa-1')
  const start = hypervisor.start.bind(hypervisor)
  hypervisor.start = (machine, done) => void mesh.world.after(15_000, () => start(machine, done))
  hypervisor.crashGuest(id)
  mesh.phaseIs('aa-1', job, 'copying')
  t.deepEqual(mesh.whereRuns(id), [])
  mesh.until('it is done', () => mesh.job('aa-1', job)?.state === 'done', 60_000)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
  const pausedMs = mesh.job('aa-1', job)?.standstillMs ?? Infinity
  t.true(pausedMs < 1_000, `${pausedMs} ms`)
})

type Fault = (mesh: AnyMesh, job: string) => void

const restart =
  (name: string): Fault =>
  (mesh) => {
    const host = mesh.host(name)
    host.kill()
    mesh.run(1_000)
    host.start()
  }

const FAULTS: Readonly<Record<string, Fault>> = {
  'the source is killed': restart('aa-1'),
  'the destination is killed': restart('bb-1'),
  'the link is cut': (mesh) => {
    mesh.cluster.network.cutSite('bb')
    mesh.run(15_000)
    mesh.cluster.network.heal()
  },
  'the operator cancels': (mesh, job) => void mesh.ask('aa-1', 'job.cancel', { name: job, force: false }),
}

const PHASES = ['seeding', 'updating', 'readying', 'copying', 'promising', 'taking'] as const

// The integration tier has each fault in every other phase.
for (const [row, [what, fault]] of Object.entries(FAULTS).entries())
  for (const [column, phase] of PHASES.entries())
    longUnless((row + column) % 2 === 0)(
      `${what} while it is ${phase}: the guest runs once, and counts on`,
      (t) => {
        const mesh = new Mesh()
        const id = mesh.running('web', 'aa-1')
        mesh.run(5_000)
        const before = countOf(mesh, id)
        const job = begin(mesh)
        mesh.phaseIs('aa-1', job, phase)
        fault(mesh, job)
        mesh.until(
          'it is decided',
          () => mesh.vm('aa-1', id)?.move === undefined && mesh.guests().length === 1,
          120_000,
        )
        mesh.run(10_000)
        const [host] = mesh.whereRuns(id)
        t.is(mesh.guests().length, 1)
        t.true(countOf(mesh, id) > before)
        const machines = mesh.cluster.hosts.flatMap(({ hypervisor }) => [...hypervisor.host.guests.values()])
        t.is(machines.length, 1, 'no machine waits or is held')
        t.notThrows(() => checkLeftovers(mesh.cluster.hosts))
        t.log(`it runs on ${host}`)
      },
    )

test('when the last of the memory is lost after the offer, the guest runs on at the source within a second', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.host('bb-1').hypervisor.load = () => false
  const job = begin(mesh)
  mesh.phaseIs('aa-1', job, 'offering')
  const before = countOf(mesh, id)
  mesh.run(1_000)
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  t.true(countOf(mesh, id) > before)
  t.is(mesh.job('aa-1', job)?.state, 'failed')
})
