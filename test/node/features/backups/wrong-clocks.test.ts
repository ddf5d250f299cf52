/** Backups, tokens and jobs on simulated hosts whose clocks are wrong for a while. */
import assert from 'node:assert/strict'
import test from 'ava'
import { meshTime } from '../../../../node/base/clock-difference.ts'
import { pointAt } from '../../../../node/features/points/choice-by-date.ts'
import { admissionMs } from '../../../../node/features/mesh/join-listener.ts'
import type { Answer } from '../../../../node/rpc/operations.ts'
import type { JobView } from '../../../../node/rpc/views.ts'
import { Mesh } from '../../mesh.ts'

const DAY = 86_400_000
const NOW = Date.UTC(2027, 0)
/** The days by which a clock is off when it shows about 1970 and 2041. */
const UNSET = -20_000
const FUTURE = 5_000
const path = '/nas'

class Shop extends Mesh {
  constructor(peers = 1) {
    super([peers])
    this.running('till', 'aa-1')
    this.value('aa-1', 'backup.open', { path, plain: true, writes: true, isNew: true })
  }

  setOff(days: number): void {
    this.host('aa-1').setDate(this.world.clock().wallMs() + days * DAY)
  }

  result(method: string, params: object = {}): JobView['result'] {
    const { job } = this.value<{ job: string }>('aa-1', method, { name: 'till', path, ...params })
    this.until(`${method} ends`, () => this.job('aa-1', job)?.state !== 'running')
    const view = this.job('aa-1', job)
    assert.equal(view?.state, 'done', view?.error ?? '')
    return view.result
  }

  backUp(days: number): string {
    this.setOff(days)
    return this.result('backup.create')['point'] ?? ''
  }

  listed(): string[] {
    return this.value<Answer<'backup.list'>>('aa-1', 'backup.list', { path }).backups.map(({ id }) => id)
  }
}

const CASES = [
  { days: [-2, -1, FUTURE, 0], now: 0 },
  { days: [-2, -1, FUTURE, FUTURE], now: FUTURE },
  { days: [-2, -1, 30], now: 0 },
  { days: [-2, -1, 30], now: 30, peers: 2 },
  { days: [-2, UNSET, -30, 0], now: 0 },
  { days: [-2, -1, UNSET], now: 0 },
]
for (const { days, now, peers } of CASES)
  test(`backups of the days ${days.join()} keep their order, and stay on day ${now}`, (t) => {
    const shop = new Shop(peers)
    shop.backUp(-20)
    const made = days.map((day) => shop.backUp(day))
    shop.setOff(now)
    shop.result('backup.prune', { keep: '7d' })
    t.deepEqual(shop.listed(), made)
    t.is(shop.result('backup.restore')['point'], made.at(-1))
  })

test('a misdated backup is reported, and expires with the backup after it', (t) => {
  const shop = new Shop()
  const [wrong = ''] = [FUTURE, -10].map((day) => shop.backUp(day))
  t.regex(shop.result('backup.prune', { keep: '7d' })['misdated'] ?? '', new RegExp(wrong))
  const last = shop.backUp(0)
  shop.result('backup.prune', { keep: '7d' })
  t.deepEqual(shop.listed(), [last])
})

test('backups of an older release are ordered by their points, and conflicting dates are refused', (t) => {
  const shop = new Shop()
  const made = [FUTURE, 0].map((day) => shop.backUp(day))
  for (const backup of shop.cluster.places.backupsIn(path)) delete backup.position
  t.deepEqual(shop.listed(), made)
  t.throws(() => shop.result('backup.restore'), { message: new RegExp(`--point ${made[1]} or`) })
})

test('the backup of a later namesake is the newest, whatever its date', (t) => {
  const shop = new Shop()
  const first = shop.backUp(3)
  shop.value('aa-1', 'vm.delete', { name: 'till' })
  shop.run(10_000)
  shop.running('till', 'aa-1')
  const second = shop.backUp(0)
  t.deepEqual(shop.listed(), [first, second])
})

test('a choice by time is refused only next to a date that is in doubt', (t) => {
  const days = [-9, -8, FUTURE, -6, -5, UNSET, -3, -2]
  const points = days.map((day) => ({ id: `${day}`, name: 'till', cause: 'schedule', atMs: NOW + day * DAY }))
  const chosen = [-10, -9, -7, -6, -4, -3, 0].map((day) => pointAt(points, NOW + day * DAY, NOW))
  t.deepEqual(
    chosen.map((each) => (each.ok ? each.value?.id : 'refused')),
    [undefined, '-9', 'refused', '-6', 'refused', '-3', '-2'],
  )
})

test('a choice by time is refused before a jump of the clock that still lasts', (t) => {
  const points = [-1, FUTURE].map((day) => ({
    id: `${day}`,
    name: 'till',
    cause: 'schedule',
    atMs: NOW + day * DAY,
  }))
  t.like(pointAt(points, NOW, NOW + FUTURE * DAY), { failure: { code: 'USAGE' } })
})

test('disks that a restore has replaced hide no point that was made after their last write', (t) => {
  const points = [
    { id: 'one', cause: 'snapshot', atMs: NOW - 9_000 },
    { id: 'two', cause: 'snapshot', atMs: NOW - 5_000 },
    { id: 'before', cause: 'replaced', atMs: NOW - 7_000 },
  ].map((point) => ({ ...point, name: 'till' }))
  t.like(pointAt(points, NOW - 4_000, NOW), { value: { id: 'two' } })
  t.like(pointAt(points, NOW - 6_000, NOW), { value: { id: 'before' } })
})

test('most clocks decide the time, and one clock confirms nothing', (t) => {
  const timeOf = (own: number, ...others: number[]) =>
    meshTime(
      own,
      others.map((wallMs) => ({ wallMs, ageMs: 0 })),
    )
  t.like(timeOf(NOW + DAY, NOW, NOW), { nowMs: NOW, confirmedMs: NOW })
  t.like(timeOf(NOW + DAY, NOW), { nowMs: NOW + DAY, confirmedMs: NOW })
  t.like(timeOf(0, 0, NOW), { nowMs: NOW, confirmedMs: 0 })
  t.like(timeOf(NOW, NOW - 900, NOW - 900), { nowMs: NOW, confirmedMs: NOW })
})

test('a lone host in the future deletes no token or job, and its tokens of that time are refused later', (t) => {
  const shop = new Shop()
  const create = (): string =>
    shop.value<{ id: string }>('aa-1', 'token.create', { site: 'aa', expiryMs: DAY }).id
  const good = create()
  shop.backUp(0)
  shop.backUp(FUTURE)
  const wrong = create()
  shop.setOff(0)
  const context = shop.context('aa-1')
  t.is(context.agreement.mesh.state.tokens[good]?.state, 'open')
  t.is(context.jobs.list().filter(({ kind }) => kind === 'backup').length, 2)
  t.notThrows(() => admissionMs(context, good))
  t.throws(() => admissionMs(context, wrong), { message: /the token is dated/ })
})
