/** What a move will send is known before it begins. */
import test from 'ava'
import { expectedDowntime, figuresOf, movesAtOnce } from '../../../../node/features/moves/host/move-times.ts'
import type { MoveForecast } from '../../../../node/rpc/views.ts'
import { Mesh } from '../../mesh.ts'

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

const LINK = { bytesPerSecond: 2_500_000, rttMs: 80 }
const MIB = 1024 ** 2
const MEMORY = { usedBytes: 450 * MIB, wireBytes: 15_000_000, unsureBytes: 0 }

test('without the speed of the link only bytes are predicted, unless they are few', (t) => {
  const unknown = { rttMs: 80, bytesPerSecond: Infinity, wireBytes: 25_000_000, guest: 'off' as const }
  t.like(figuresOf(unknown), { seconds: null, downtimeSeconds: null, ranges: { seconds: null } })
  t.like(figuresOf({ ...unknown, wireBytes: 3_000 }), { bytesPerSecond: null, seconds: 1.8 })
})

test('a guest with more memory is given more time to shut down, up to half a minute', (t) => {
  const downtime = (mib: number) =>
    figuresOf({ ...LINK, wireBytes: 3_000, guest: 'cold', memoryBytes: mib * MIB }).ranges?.downtimeSeconds
  t.like([downtime(64), downtime(512), downtime(65_536)], [{ high: 2.8 }, { high: 11.2 }, { high: 26.2 }])
})

test('the top of the time of a live move is at most four times its bottom', (t) => {
  for (const bytesPerSecond of [125_000, 2_500_000, 125_000_000])
    for (const scale of [0.01, 1, 50]) {
      const memory = { ...MEMORY, usedBytes: scale * MEMORY.usedBytes, wireBytes: scale * 30e6 }
      const disks = { wireBytes: scale * 6e6, comparedBytes: scale * 200 * MIB }
      const { ranges } = figuresOf({ ...LINK, ...disks, bytesPerSecond, guest: 'live', memory })
      const { low = NaN, high = NaN } = ranges?.seconds ?? {}
      t.true(high <= 4 * low, `${bytesPerSecond} B/s, scale ${scale}: ${low} to ${high} s`)
    }
})

test('on a link as short as a LAN, the range of the bytes allows for pages that are not looked up', (t) => {
  const memory = { ...MEMORY, savedBytes: 200e6 }
  const mostAt = (rttMs: number) =>
    figuresOf({ ...LINK, rttMs, wireBytes: 0, guest: 'live', memory }).ranges?.wireBytes.high ?? NaN
  t.true(mostAt(1) > 215e6)
  t.true(mostAt(80) < 30e6)
})

test('chunks that were not compared in time may cost nothing', (t) => {
  const { ranges } = figuresOf({ ...LINK, wireBytes: 9_000_000, unsureBytes: 8_000_000, guest: 'off' })
  t.deepEqual(ranges?.wireBytes, { low: 959_032, high: 11_700_000 })
})

test('each range surrounds its figure, and a slow host or a large overlay moves it up', (t) => {
  for (const guest of ['off', 'cold', 'warm', 'live'] as const) {
    const terms = { ...LINK, wireBytes: 5_000_000, guest, memory: MEMORY }
    const figures = figuresOf(terms)
    for (const key of ['wireBytes', 'seconds', 'downtimeSeconds'] as const) {
      const { low = NaN, high = NaN } = figures.ranges?.[key] ?? {}
      t.true(low <= figures[key]! && figures[key]! <= high, `${guest}: ${key}`)
    }
    for (const more of [{ slowness: 2 }, { overlayBytes: 1024 ** 3 }])
      t.true(figuresOf({ ...terms, ...more }).ranges!.seconds!.high > figures.ranges!.seconds!.high)
  }
})

test('a move that runs tells for how long the guest will be off, as soon as its way is chosen', (t) => {
  t.deepEqual(expectedDowntime('', LINK, 256 * MIB), {
    expectedStandstillMs: 360,
    standstillRangeMs: { low: 181, high: 820 },
  })
  t.is(expectedDowntime('it was asked for', LINK, 256 * MIB).expectedStandstillMs, 3_579)
  t.is(expectedDowntime(undefined, LINK, 256 * MIB).expectedStandstillMs, null)
  const mesh = new Mesh()
  mesh.running('web', 'aa-1')
  const job = mesh.move('aa-1', 'web', 'bb-1')
  mesh.until('it is known', () => typeof mesh.job('aa-1', job)?.expectedStandstillMs === 'number')
  mesh.until('it has moved', () => mesh.job('aa-1', job)?.state === 'done')
  t.is(mesh.job('aa-1', job)?.expectedStandstillMs, null)
})

test('before the first move over a link, the forecast measures it', (t) => {
  // What waits behind a late packet arrives at once, which is faster than the link.
  const mesh = new Mesh(undefined, 1, undefined, { jitter: 0, loss: 0 })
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
