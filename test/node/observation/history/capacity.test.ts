/** The rules of `godwit capacity`. */
import test from 'ava'
import { outlookOf, sizeByDay } from '../../../../node/observation/history/outlook.ts'
import { type Habits, habitsOf } from '../../../../node/observation/history/vm-habits.ts'

const hours = (before: number, lastDay = before): number[] =>
  Array.from({ length: 192 }, (_, at) => (at < 168 ? before : lastDay))

const VMS: readonly [string, Partial<Habits>, string[] | undefined][] = [
  ['in use', { cpu: hours(40), memory: hours(100) }, []],
  ['new', { cpu: hours(0).slice(-100) }, undefined],
  ['idle', { cpu: hours(1) }, ['idle cpu']],
  ['answering requests', { cpu: hours(1), sent: hours(5_000) }, ['too-large cpu 1']],
  ['busy once a week', { cpu: hours(1).with(50, 80) }, []],
  ['with unused memory', { cpu: hours(40), memory: hours(20) }, ['too-large memory 2560']],
  ['full', { cpu: hours(95) }, ['too-small cpu 6']],
  ['enlarged yesterday', { cpu: hours(95, 60) }, []],
  ['busier', { cpu: hours(20, 60) }, ['unusual cpu']],
  ['fallen silent', { cpu: hours(40, 1) }, ['unusual cpu']],
  ['restarted', { cpu: hours(40), memory: hours(90, 20) }, []],
]

for (const [title, vm, expected] of VMS)
  test(`a VM that is ${title}`, (t) => {
    const found = habitsOf({ cpus: 4, memoryMiB: 8_192, ...vm })
    t.deepEqual(
      found?.map(({ finding, resource, suggested = '' }) => `${finding} ${resource} ${suggested}`.trim()),
      expected,
    )
  })

test('a date needs six days of growth, and lies within a year', (t) => {
  const growing = [null, 1, 2, 3, 4, 5, 6]
  t.like(outlookOf(6, 16, growing), { days: 6, bytesPerDay: 1, fullInDays: 10 })
  t.like(outlookOf(6, 16, growing.slice(2)), { bytesPerDay: undefined, fullInDays: undefined })
  t.is(outlookOf(6, 1_000, growing).fullInDays, undefined)
  t.is(outlookOf(6, 16, growing.toReversed()).fullInDays, undefined)
  t.is(outlookOf(16, 16, []).fullInDays, 0)
})

test('a VM that replaces a deleted one is no growth', (t) => {
  const vms = [
    { ran: [null, 9, null], bytes: undefined },
    { ran: [null, null, 0], bytes: 4 },
  ]
  t.deepEqual(sizeByDay([null, 1, 1], vms), [null, 4, 4])
})
