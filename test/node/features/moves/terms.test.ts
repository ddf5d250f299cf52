/** What the operator has asked of a move holds to its end, and the move reports every pause of its guest. */
import test from 'ava'
import { wallTimeIn } from '../../../../node/base/config/wall-time.ts'
import { opensAtMs, printWindow } from '../../../../node/features/moves/host/cutover-window.ts'
import type { GuestTransfer } from '../../../../node/drivers/guest-transfer.ts'
import { failed, ok } from '../../../../protocols/outcome.ts'
import { Mesh } from '../../mesh.ts'

const begin = (mesh: Mesh, terms: object): string =>
  mesh.value<{ job: string }>('aa-1', 'vm.move', { name: 'web', to: 'bb-1', mode: 'auto', ...terms }).job

/** From and until so many minutes after the present one. */
function windowIn(mesh: Mesh, from: number, until: number): { from: number; until: number } {
  const now = Math.floor(mesh.context('aa-1').ports.clock.wallMs() / 60_000)
  return { from: (now + from) % 1_440, until: (now + until) % 1_440 }
}

test('mode, window and limits of a waiting move hold after both peers were restarted', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const job = begin(mesh, { mode: 'cold', window: windowIn(mesh, 3, 60), bwlimit: 50_000 })
  mesh.phaseIs('aa-1', job, 'waiting')
  const { startedAt, window, windowOpensAt } = mesh.job('aa-1', job) ?? {}
  t.regex(window ?? '', /^\d\d:\d\d-\d\d:\d\d UTC$/)
  t.like(mesh.value('aa-1', 'vm.show', { name: 'web' }), { vm: { why: `it moves to bb-1 at ${window}` } })
  for (const name of ['bb-1', 'aa-1']) mesh.host(name).cutPower()
  for (const name of ['bb-1', 'aa-1']) mesh.host(name).start()
  mesh.run(30_000)
  t.like(mesh.job('aa-1', job), { phase: 'waiting', startedAt, window, windowOpensAt })
  t.like(mesh.context('aa-1').vms.moving.noteOf(id, job), { bytesPerSecond: 50_000 })
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  mesh.until('it has moved', () => mesh.job('aa-1', job)?.state === 'done', 180_000)
  t.like(mesh.job('aa-1', job), { result: { mode: 'cold' } })
  t.true((mesh.job('aa-1', job)?.endedAt ?? '') >= (windowOpensAt ?? 'z'))
  mesh.run(3_000)
  t.is(mesh.context('aa-1').vms.moving.noteOf(id, job), undefined)
})

test('a guest whose memory has not crossed when the hours end stays until the next day', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.slowDisks('bb-1', 70_000)
  const job = begin(mesh, { mode: 'live', window: windowIn(mesh, 0, 1) })
  mesh.phaseIs('aa-1', job, 'readying')
  mesh.run(90_000)
  t.is(mesh.job('aa-1', job)?.phase, 'waiting')
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
})

test('a window is shown with the time zone of the source, also across a change to summer time', (t) => {
  const window = { from: 4 * 60, until: 5 * 60 + 30 }
  const cases = [
    ['Europe/Berlin', '2027-03-27T20:00:30Z', '2027-03-28T02:00:00.000Z', '04:00-05:30 UTC+02:00'],
    ['America/St_Johns', '2027-01-10T12:00:00Z', '2027-01-11T07:30:00.000Z', '04:00-05:30 UTC-03:30'],
    ['Pacific/Auckland', '2027-01-10T12:00:00Z', '2027-01-10T15:00:00.000Z', '04:00-05:30 UTC+13:00'],
    ['Pacific/Pago_Pago', '2027-01-10T12:00:00Z', '2027-01-10T15:00:00.000Z', '04:00-05:30 UTC-11:00'],
  ] as const
  for (const [zone, now, opens, text] of cases) {
    const atMs = opensAtMs(window, wallTimeIn(zone), Date.parse(now))
    t.deepEqual([new Date(atMs).toISOString(), printWindow(window, wallTimeIn(zone), atMs)], [opens, text])
  }
})

/** Runs until the job has ended. @returns For how long the guest has run nowhere. */
function pausedUntilEnd(mesh: Mesh, id: string, job: string, each: () => void = () => {}): number {
  let pausedMs = 0
  mesh.until(
    'it has ended',
    () => {
      if (mesh.whereRuns(id).length === 0) pausedMs++
      each()
      return mesh.host('aa-1').running && (mesh.job('aa-1', job)?.state ?? 'running') !== 'running'
    },
    120_000,
  )
  return pausedMs
}

const isNear = (reported: number | null | undefined, real: number, withinMs: number): boolean =>
  Math.abs((reported ?? 0) - real) <= withinMs

test('a report that is late does not count as downtime', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const job = begin(mesh, { mode: 'live' })
  let isCut = false
  const pausedMs = pausedUntilEnd(mesh, id, job, () => {
    if (isCut || mesh.handOver('bb-1', id)?.state !== 'taken') return
    isCut = true
    mesh.cluster.network.cutSite('bb')
    mesh.world.after(40_000, () => mesh.cluster.network.heal())
  })
  const { standstillMs, state } = mesh.job('aa-1', job) ?? {}
  t.is(state, 'done')
  t.true(pausedMs < 1_000 && isNear(standstillMs, pausedMs, 30), `${standstillMs} for ${pausedMs}`)
})

test('a pause during which the source was restarted counts whole', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const job = begin(mesh, { mode: 'live' })
  const source = mesh.host('aa-1')
  let isKilled = false
  const pausedMs = pausedUntilEnd(mesh, id, job, () => {
    if (isKilled || mesh.whereRuns(id).length > 0) return
    isKilled = true
    source.kill()
    mesh.world.after(8_000, () => source.start())
  })
  const { standstillMs } = mesh.job('aa-1', job) ?? {}
  t.true(pausedMs > 8_000 && isNear(standstillMs, pausedMs, 2_000), `${standstillMs} for ${pausedMs}`)
})

test('a pause counts in which the source died before its QEMU had sent the last of the memory', (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'aa-1')
  const job = begin(mesh, { mode: 'live', bwlimit: 16_000 })
  mesh.phaseIs('aa-1', job, 'copying')
  mesh.run(1_500)
  const source = mesh.host('aa-1')
  source.kill()
  mesh.run(8_000)
  source.start()
  // The simulated guest was not stopped; a real one is found so, and runs again once its migration is cancelled.
  const { hypervisor } = source
  const inspect = hypervisor.inspect.bind(hypervisor)
  hypervisor.inspect = (done) =>
    inspect((found) =>
      done(found.ok ? ok(found.value.map((each) => ({ ...each, wasStopped: true }))) : found),
    )
  mesh.until('it has moved', () => source.running && mesh.job('aa-1', job)?.state === 'done', 120_000)
  const { standstillMs } = mesh.job('aa-1', job) ?? {}
  t.true(isNear(standstillMs, 9_500, 1_500), `${standstillMs}`)
})

test('an attempt that is given up adds its pause, and an event with its reason', (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'aa-1')
  const transfer = mesh.context('aa-1').ports.drivers.main.transfer as GuestTransfer
  const send = transfer.send.bind(transfer)
  const { events } = mesh.context('aa-1').ports
  const record = events.record.bind(events)
  const reasons: string[] = []
  events.record = (code, params, ...rest) => {
    if (code === 'move-attempt-failed') reasons.push(JSON.stringify(params))
    record(code, params, ...rest)
  }
  transfer.send = (vm, order, _, done) => {
    transfer.send = send
    mesh.world.after(7_000, () => {
      order.paused?.(7_000)
      done(failed({ code: 'HYPERVISOR', vm, why: 'qemu: error while loading state' }))
    })
    return { cancel: () => {} }
  }
  const job = begin(mesh, { mode: 'live' })
  mesh.until('it has moved', () => mesh.job('aa-1', job)?.state === 'done', 60_000)
  const { standstillMs } = mesh.job('aa-1', job) ?? {}
  t.true((standstillMs ?? 0) > 7_000 && (standstillMs ?? 0) < 8_000, `${standstillMs}`)
  t.regex(reasons.join(), /qemu: error while loading state/)
})
