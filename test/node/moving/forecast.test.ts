/** What a move will send is known before it begins. */
import test from 'ava'
import { expectedDowntimeMs, movesAtOnce, pageSpeedOf, timesOf } from '../../../node/moving/move-times.ts'
import type { MoveForecast } from '../../../node/api/views.ts'
import { Mesh } from '../mesh.ts'

test('a forecast says what the move then sends, and changes nothing', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const terms = { name: 'web', to: 'bb-1', mode: 'cold' }
  const expected = mesh.value<MoveForecast>('aa-1', 'vm.forecast', terms)
  t.is(expected.host, 'bb-1')
  t.is(mesh.vm('aa-1', id)?.move, undefined)
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  const job = mesh.move('aa-1', 'web', 'bb-1')
  mesh.until('it has moved', () => mesh.job('aa-1', job)?.state === 'done')
  const { wireBytes = 0 } = mesh.job('aa-1', job) ?? {}
  const ratio = expected.wireBytes / wireBytes
  t.true(ratio > 0.8 && ratio < 1.2, `${expected.wireBytes} expected, ${wireBytes} sent`)
})

test('it says whether the guest runs meanwhile', (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'aa-1')
  const ask = (mode: string): MoveForecast =>
    mesh.value<MoveForecast>('aa-1', 'vm.forecast', { name: 'web', to: 'bb-1', mode })
  t.like(ask('auto'), { mode: 'live', whyCold: '' })
  t.like(ask('cold'), { mode: 'cold', whyCold: 'it was asked for' })
  mesh.host('bb-1').kill()
  mesh.host('bb-1').engine = { driver: 'kvm', version: '10.0' }
  mesh.host('bb-1').start()
  mesh.run(5_000)
  t.like(ask('auto'), { mode: 'cold', whyCold: 'its host runs guests with sim, this one with kvm' })
  const refused = mesh.answer('aa-1', 'vm.move', { name: 'web', to: 'bb-1', mode: 'live' })
  t.like(refused, { failure: { code: 'MOVE_REFUSED', next: 'godwit vm move web --to bb-1 --mode cold' } })
})

test('times follow from the speed of the link and its round trips', (t) => {
  const link = { bytesPerSecond: 2_500_000, rttMs: 80 }
  const idle = { ...link, wireBytes: 25_000_000, guest: 'off' as const }
  t.like(timesOf(idle), { seconds: 12.6, downtimeSeconds: 0 })
  const running = timesOf({ ...idle, guest: 'cold' as const })
  t.is(running.downtimeSeconds, 7.9)
  t.is(running.seconds, 18.5)
  const unknown = { ...idle, bytesPerSecond: Infinity }
  t.like(timesOf(unknown), { seconds: null, downtimeSeconds: null })
  t.like(timesOf({ ...unknown, wireBytes: 3_000 }), { bytesPerSecond: null, seconds: 2.6 })
})

test('a slow or busy source, a slow destination and a large overlay each make a move longer', (t) => {
  const memory = { memoryBytes: 480 * 1024 ** 2, wireBytes: 15_000_000, speed: { slowness: 1, crowding: 1 } }
  const live = {
    bytesPerSecond: 2_500_000,
    rttMs: 80,
    takeTrips: 1,
    wireBytes: 0,
    guest: 'live' as const,
    memory,
  }
  t.like(timesOf(live), { seconds: 13.8, downtimeSeconds: 0.32 })
  const on = (slowness: number, crowding: number) =>
    timesOf({ ...live, memory: { ...memory, speed: { slowness, crowding } } })
  t.like(on(2, 1), { seconds: 23.7, downtimeSeconds: 0.39 })
  t.like(on(1, 2), { seconds: 23.6, downtimeSeconds: 0.32 })
  t.like(timesOf({ ...live, overlayBytes: 1_000 * 1024 ** 2 }), { seconds: 23.8, downtimeSeconds: 0.32 })
  const after = (ms: number): number | null =>
    timesOf({ ...live, lastPageSpeed: pageSpeedOf({ ...memory, ms }, live.bytesPerSecond) }).seconds
  t.is(after(30_000), 33.8)
  t.is(after(12_000), 13.8, 'as moves vary')
  t.is(after(7_000), 13.8, 'the link took most of that move')
})

test('a move that runs tells for how long the guest will be off, as soon as its way is chosen', (t) => {
  const link = { bytesPerSecond: 2_500_000, rttMs: 80 }
  t.is(expectedDowntimeMs('', link), 360)
  t.is(expectedDowntimeMs('it was asked for', link), 7_900)
  t.is(expectedDowntimeMs(undefined, link), null)
  const mesh = new Mesh()
  mesh.running('web', 'aa-1')
  const job = mesh.move('aa-1', 'web', 'bb-1')
  mesh.until('it is known', () => typeof mesh.job('aa-1', job)?.expectedStandstillMs === 'number')
  mesh.until('it has moved', () => mesh.job('aa-1', job)?.state === 'done')
  t.is(mesh.job('aa-1', job)?.expectedStandstillMs, null)
})

test('before the first move over a link, the forecast measures it', (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'aa-1')
  const rateMbit = 20
  mesh.cluster.network.links.setUplink('aa', rateMbit)
  const expected = mesh.value<MoveForecast>('aa-1', 'vm.forecast', { name: 'web', to: 'bb-1' })
  const ratio = (expected.bytesPerSecond ?? 0) / (rateMbit * 125_000)
  t.true(ratio > 0.9 && ratio <= 1, `${ratio} of the link's rate`)
  t.like(expected, { rounds: 1 })
  t.not(expected.seconds, null)
})

test('moves go side by side where link and CPUs have room', (t) => {
  const move = { wireBytes: 40_000_000, seconds: 40 }
  t.is(movesAtOnce({ ...move, bytesPerSecond: 2_500_000 }, true, 16), 1)
  t.is(movesAtOnce({ ...move, bytesPerSecond: 12_500_000 }, true, 16), 3)
  t.is(movesAtOnce({ ...move, bytesPerSecond: 125_000_000 }, true, 8), 2)
  t.is(movesAtOnce({ ...move, bytesPerSecond: 125_000_000 }, true, 2), 1)
  t.is(movesAtOnce({ ...move, bytesPerSecond: 125_000_000 }, false, 64), 4)
  t.is(movesAtOnce({ ...move, bytesPerSecond: null, seconds: null }, false, 64), 1)
})
