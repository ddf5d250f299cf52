/** Timers that end with their owner, and work on several items. */
import test from 'ava'
import { all, backoff, firstFound, inOrder, orAfter, Tasks } from '../../../node/base/tasks.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { World } from '../../../simulator/world.ts'

function begin(): { world: World; tasks: Tasks } {
  const world = new World(1)
  const clock = { nowMs: () => world.nowMs, wallMs: () => world.nowMs, after: world.after.bind(world) }
  return { world, tasks: new Tasks(clock) }
}

test('nothing runs after its owner has stopped', (t) => {
  const { world, tasks } = begin()
  const ran: string[] = []
  tasks.every(10, () => ran.push(`every ${world.nowMs}`), 5)
  tasks.after(30, () => ran.push('after'))
  tasks.until(
    100,
    () => false,
    () => ran.push('until'),
  )
  const guarded = tasks.guard((text: string) => ran.push(text))
  guarded('before')
  world.run(20)
  tasks.stop()
  guarded('late')
  tasks.after(1, () => ran.push('new'))
  world.run(1_000)
  t.deepEqual(ran, ['before', 'every 5', 'every 15'])
})

test('a repeated task can end itself', (t) => {
  const { world, tasks } = begin()
  let count = 0
  const timer = tasks.every(10, () => ++count === 3 && timer.cancel())
  world.run(1_000)
  t.is(count, 3)
})

test('a wait ends with the state, or with its limit', (t) => {
  const { world, tasks } = begin()
  const ends: unknown[] = []
  for (const limitMs of [100, 1_000])
    tasks.until(
      limitMs,
      () => world.nowMs >= 200,
      (seen) => ends.push([world.nowMs, seen]),
    )
  world.run(2_000)
  t.deepEqual(ends, [
    [100, false],
    [200, true],
  ])
})

test('pauses double up to their bound', (t) => {
  const pauses = backoff(100, 500)
  t.deepEqual(
    [1, 2, 3, 4].map(() => pauses.next()),
    [100, 200, 400, 500],
  )
  pauses.reset()
  t.is(pauses.next(), 100)
})

test('results keep the order of their items', (t) => {
  const { world, tasks } = begin()
  const results: number[][] = []
  for (const items of [[], [30, 10, 20]])
    all<number, number>(
      items,
      (ms, done) => tasks.after(ms, () => done(ms)),
      (each) => results.push(each),
    )
  world.run(100)
  t.deepEqual(results, [[], [30, 10, 20]])
})

test('items in order end at the first failure, and may be many', (t) => {
  const { world, tasks } = begin()
  const failure = failed({ code: 'CANCELLED', what: 'it' })
  const begun: number[] = []
  const ends: Outcome<number[]>[] = []
  const run = (item: number, done: Done<number>): void => {
    begun.push(item)
    if (item === 2) tasks.after(10, () => done(ok(item)))
    else done(item === 4 ? failure : ok(item))
  }
  inOrder([1, 2, 3, 4, 5], run, (outcome) => ends.push(outcome))
  world.run(100)
  t.deepEqual(begun, [1, 2, 3, 4])
  const many = Array.from({ length: 100_000 }, () => 1)
  inOrder(many, run, (outcome) => ends.push(outcome))
  t.deepEqual(ends, [failure, ok(many)])
})

test('many causes give one run, for each name', (t) => {
  const { world, tasks } = begin()
  const ran: string[] = []
  const cause = (name: string): void => tasks.soon(name, 10, () => ran.push(`${name} ${world.nowMs}`))
  for (const name of ['a', 'b', 'a']) cause(name)
  tasks.after(15, () => cause('a'))
  world.run(100)
  t.deepEqual(ran, ['a 10', 'b 10', 'a 25'])
})

test('a task that begins at once ends with its owner, also from inside', (t) => {
  const { world, tasks } = begin()
  const ran: number[] = []
  tasks.nowAndEvery(10, () => ran.push(world.nowMs) === 3 && tasks.stop())
  t.deepEqual(ran, [0])
  world.run(100)
  tasks.nowAndEvery(10, () => ran.push(-1))
  t.deepEqual(ran, [0, 10, 20])
})

test('no more items run at once than allowed, and the end is reported once', (t) => {
  const { world, tasks } = begin()
  const ends: number[][] = []
  const run = (ms: number, done: (startedMs: number) => void): void => {
    const startedMs = world.nowMs
    if (ms === 0) done(startedMs)
    else tasks.after(ms, () => done(startedMs))
  }
  all([30, 10, 0, 10, 10, 0], run, (each) => ends.push(each), 2)
  world.run(100)
  t.deepEqual(ends, [[0, 0, 10, 10, 20, 30]])
})

test('the first result that is found counts', (t) => {
  const { world, tasks } = begin()
  const ends: unknown[] = []
  const run = (ms: number, done: (even: number | undefined) => void): void =>
    void tasks.after(ms, () => done(ms % 2 === 0 ? ms : undefined))
  for (const items of [[], [40, 5, 20], [35, 25]])
    firstFound(items, run, (ms) => ends.push([world.nowMs, ms]))
  world.run(100)
  t.deepEqual(ends, [
    [0, undefined],
    [20, 20],
    [35, undefined],
  ])
})

test('a bounded wait ends once, in time or late', (t) => {
  const { world, tasks } = begin()
  const ends: string[] = []
  for (const ms of [10, 30]) {
    const end = orAfter(
      tasks,
      20,
      () => ends.push(`${ms} is late`),
      (text: string) => ends.push(text),
    )
    tasks.every(ms, () => end(`${ms} is in time`))
  }
  world.run(100)
  t.deepEqual(ends, ['10 is in time', '30 is late'])
})
