/** Which backups stay, and what a VM keeps when it comes back from one. */
import test from 'ava'
import { macOf } from '../../../../node/vm/mac.ts'
import { wallTimeIn } from '../../../../node/base/config/wall-time.ts'
import { nextMs, overdue, scheduleAfter, unkept } from '../../../../node/features/backups/backup-expiry.ts'
import { metaDataOf } from '../../../../node/vm/user-data/meta-data.ts'
import { revivedSpec } from '../../../../node/vm/spec/revived-spec.ts'
import { backupPlace } from '../../../../node/vm/spec/spec-backups.ts'
import type { VmSpec } from '../../../../node/vm/spec/spec.ts'
import type { Backup } from '../../../../storage/backup/backups.ts'

const DAY = 86_400_000
/** A Monday. */
const START = Date.UTC(2026, 0, 5)
const on = (day: number, more: object = {}): Backup =>
  ({ point: { atMs: START + day * DAY }, storedMs: START + day * DAY, ...more }) as Backup
const days = (backups: readonly Backup[]): number[] => backups.map(({ storedMs }) => (storedMs - START) / DAY)
const upTo = (count: number): number[] => Array.from({ length: count }, (_, day) => day)

function scheduled(when: readonly number[], keep: string, earlier: readonly Backup[] = []): Backup[] {
  let all = [...earlier]
  for (const day of when) {
    all.push(on(day, { schedule: scheduleAfter(all, DAY, keep, START + day * DAY) }))
    const old = overdue(all)
    all = all.filter((each) => !old.includes(each))
  }
  return all
}

test('a schedule thins its backups, and neither a jump of the clock nor a later rule deletes more', (t) => {
  const month = scheduled(upTo(31), '3d,4w', [on(-100)])
  t.deepEqual(days(month), [-100, 7, 14, 21, 27, 28, 29, 30])
  t.deepEqual(days(scheduled([9_000], '3d,4w', month)), [-100, 7, 14, 21, 28, 29, 30, 9_000])
  t.deepEqual(days(scheduled([-9_000], '3d,4w', month)), [-100, 7, 14, 21, 28, 29, 30, -9_000])
  t.deepEqual(days(scheduled([31], '5s', month)), [-100, 7, 14, 21, 28, 29, 30, 31])
})

test("an operator's rule counts back from the newest backup, and leaves snapshots", (t) => {
  const all = upTo(10)
    .map((day) => on(day))
    .with(1, on(1, { point: { atMs: START + DAY, snapshot: 'one' } }))
  t.deepEqual(days(unkept(all, '2d,2w')), [2, 3, 4, 5, 6])
  t.deepEqual(days(unkept(all, '5s')), [0, 2, 3, 4, 5, 6, 7, 8])
})

test('a VM that comes back under a new id is the same machine for its guest', (t) => {
  const backups = ['old/crane', 'new/heron'].map((via) => ({ to: '/mnt/usb', via, every: '1d' }))
  const before = {
    name: 'web',
    machine: 2,
    nics: [{}],
    dependsOn: ['db', 'dns'],
    cloudInit: { userData: 'x' },
    protect: { backups },
    placement: { require: ['host = crane', 'host != crane2', 'site = new', 'disk = ssd'] },
  } as unknown as VmSpec
  const mesh = {
    macOf: (at: number) => macOf('old', at),
    hadSeed: true,
    hasHolder: () => true,
    hasSite: () => true,
    hasVm: (name: string) => name === 'db',
    hasPeer: (name: string) => name === 'new/heron',
  }
  const { dropped, spec } = revivedSpec('old', before, mesh)
  t.deepEqual([metaDataOf('new', spec), spec.nics[0]?.mac], [metaDataOf('old', before), macOf('old', 0)])
  t.deepEqual([spec.dependsOn, spec.protect?.backups], [['db'], backups.slice(1)])
  t.deepEqual(dropped, [
    'its dependency on dns',
    'its backups to /mnt/usb via old/crane',
    'its rule "host = crane"',
  ])
})

test('a revived VM keeps its rpo only with a replica', (t) => {
  const protect = { every: '1h', replicas: ['hill'], rpo: '30s' }
  const before = { name: 'web', nics: [], dependsOn: [], protect } as unknown as VmSpec
  const mesh = {
    macOf: () => '',
    hadSeed: false,
    hasVm: () => true,
    hasPeer: () => true,
    hasSite: () => true,
  }
  const ruleIn = (hasHill: boolean) =>
    revivedSpec('old', before, { ...mesh, hasHolder: () => hasHill }).spec.protect
  t.deepEqual([ruleIn(true), ruleIn(false)], [protect, { every: '1h' }])
})

test('a place is a folder or a bucket, and has no room for a secret', (t) => {
  for (const place of ['/mnt/usb', '/mnt/Mein Stick/.godwit', 's3://acme', 's3://acme.example/a/b-1'])
    t.true(backupPlace.safeParse(place).success, place)
  for (const place of [
    '/',
    'usb',
    '/mnt/../etc',
    '/mnt/usb/',
    's3://id:secret@acme',
    's3://acme/a?b',
    'https://acme',
    '/a\nb',
  ])
    t.false(backupPlace.safeParse(place).success, place)
})

test('a backup with a time of day keeps to it after a late one, and when the clocks change', (t) => {
  const next = (last: string, everyMs: number): string =>
    new Date(nextMs(Date.parse(last), everyMs, 150, wallTimeIn('Europe/Berlin'))).toISOString().slice(5, 16)
  t.is(next('2026-01-05T01:30:20Z', DAY), '01-06T01:30')
  t.is(next('2026-01-05T08:00:00Z', DAY), '01-06T01:30')
  t.is(next('2026-01-05T01:34:00Z', 7 * DAY), '01-12T01:30')
  t.is(next('2026-01-05T01:34:00Z', DAY / 4), '01-05T07:30')
  // 02:30 does not exist on the 29th of March.
  t.is(next('2026-03-28T01:31:00Z', DAY), '03-29T01:30')
  t.is(next('2026-03-29T01:31:00Z', DAY), '03-30T00:30')
  t.is(next('2026-10-25T01:31:00Z', DAY), '10-26T01:30')
})
