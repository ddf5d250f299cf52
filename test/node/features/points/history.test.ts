/** Points by a rule: when they are made, and when they are deleted. */
import test from 'ava'
import { momentOf } from '../../../../node/cli/input/times.ts'
import { expired } from '../../../../node/features/points/host/expiry.ts'
import type { Holding } from '../../../../node/features/points/host/holdings.ts'
import { parseKeep } from '../../../../node/vm/protection/protection.ts'
import { PointMesh } from './support.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 86_400_000

test('a year of hourly points thins out to the last day, 7 days, 4 weeks and 6 months', (t) => {
  const firstMs = Date.UTC(2026, 0, 1)
  let held: Holding[] = []
  let nowMs = 0
  for (; nowMs < 365 * DAY_MS; nowMs += HOUR_MS) {
    held.push({
      role: 'own',
      storedMs: nowMs,
      point: { atMs: firstMs + nowMs, cause: 'schedule' },
    } as Holding)
    if (nowMs % (6 * HOUR_MS) !== 5 * HOUR_MS) continue
    const gone = expired(held, nowMs, '24h,7d,4w,6mo')
    held = held.filter(({ point }) => !gone.includes(point))
  }
  const old = held.slice(0, -25).map(({ point }) => new Date(point.atMs).toISOString().slice(5, 13))
  const days = '07-01 08-01 09-01 10-01 11-01 12-01 12-07 12-14 12-21 12-25 12-26 12-27 12-28 12-29 12-30'
  t.deepEqual(
    old,
    days.split(' ').map((day) => `${day}T00`),
  )
  t.is(held.at(-25)?.storedMs, nowMs - 25 * HOUR_MS)
  t.deepEqual(expired(held, 9_000 * DAY_MS, '1h').length, held.length - 1, 'the newest stays')
})

test('rules and times are read as people write them', (t) => {
  t.deepEqual(
    parseKeep('24h, 7 d;6mo')?.map(({ unit }) => unit),
    ['h', 'd', 'mo'],
  )
  for (const text of ['', '24', '0d', '7d,', '1month']) t.is(parseKeep(text), undefined, text)
  const nowMs = new Date(2026, 5, 10, 12).getTime()
  const at = (text: string): number => momentOf('--at', text, nowMs)
  t.is(at('10:42'), new Date(2026, 5, 10, 10, 42).getTime())
  t.is(at('13:05:07'), new Date(2026, 5, 9, 13, 5, 7).getTime())
  t.is(at('2026-06-01 08:00'), new Date(2026, 5, 1, 8).getTime())
  t.is(at('2026-06-01'), new Date(2026, 5, 1).getTime())
  t.is(at('2026-06-01T08:00+02:00'), Date.UTC(2026, 5, 1, 6))
  t.is(at('2h'), nowMs - 2 * HOUR_MS)
  for (const text of ['25:00', '1042', 'june', '2027-01-01']) t.throws(() => at(text), undefined, text)
})

test("a VM has its site's rule until it has its own, and goes back to a time", (t) => {
  const mesh = new PointMesh([2])
  const id = mesh.running('web', 'aa-2')
  t.like(mesh.typed('aa-2', 'site.protect', { changes: { every: '1s' } }), { failure: { code: 'USAGE' } })
  mesh.value('aa-2', 'site.protect', { changes: { every: '5s', keep: '40s' } })
  mesh.run(22_000)
  const thenMs = mesh.context('aa-1').ports.clock.wallMs()
  const then = mesh.count(id)
  mesh.run(20_000)
  const perSecond = (mesh.count(id) - then) / 20
  mesh.done('aa-1', 'vm.restore', { name: 'web', atMs: thenMs })
  t.true(Math.abs(mesh.count(id) - then) <= 6 * perSecond)
  t.like(mesh.typed('aa-1', 'vm.restore', { name: 'web', atMs: 1 }), { failure: { code: 'NO_POINT' } })
  const scheduled = (): string[] =>
    mesh.points('aa-1', 'web').flatMap((each) => (each.cause === 'schedule' ? [each.id] : []))
  const [oldest = ''] = scheduled()
  mesh.value('aa-1', 'vm.stop', { name: 'web', kill: true })
  mesh.run(12_000)
  const newest = scheduled().at(-1)
  mesh.run(60_000)
  t.false(scheduled().includes(oldest))
  t.is(scheduled().at(-1), newest, 'a VM that is off gets one point')
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { protect: {} }, dryRun: false })
  mesh.value('aa-1', 'vm.start', { name: 'web', force: false })
  mesh.run(12_000)
  t.is(scheduled().at(-1), newest)
})
