import test from 'ava'
import {
  attempt,
  cancellable,
  firstOf,
  parallel,
  poll,
  type Routine,
  Runner,
  sleep,
  spawn,
  suspend,
  waitFor,
  within,
} from '../../../node/base/routine.ts'
import { failed, ok, type Outcome, refuse } from '../../../protocols/outcome.ts'
import { World } from '../../../simulator/world.ts'

const NO = { code: 'USAGE', why: 'no' } as const

/** Runs a routine for a minute. */
function ran<T>(make: (runner: Runner) => Routine<T>) {
  const world = new World(1)
  const bugs: string[] = []
  const runner = new Runner(world.clock(0), (error) => bugs.push(String(error)))
  const ends: [Outcome<T>, number][] = []
  runner.run(make(runner), (outcome) => ends.push([outcome, Math.round(world.nowMs / 100) * 100]))
  world.run(60_000)
  return { bugs, ends }
}

function* after(ms: number): Routine<number> {
  yield* sleep(Math.abs(ms))
  return ms < 0 ? refuse(NO) : ms
}

function broken(): never {
  throw new TypeError('planted')
}

test('a late failure is the outcome, and `finally` may wait', (t) => {
  const result = ran(function* () {
    try {
      yield* after(-100)
    } finally {
      yield* sleep(200)
    }
  })
  t.deepEqual(result, { bugs: [], ends: [[failed(NO), 300]] })
})

test('a bug in a port, a look or a branch is reported once, and runs `finally`', (t) => {
  const steps: (() => Routine<unknown>)[] = [
    () => attempt(waitFor(broken)),
    () => poll(100, broken),
    () => parallel([1], broken),
    () => within(100, waitFor(broken)),
  ]
  for (const step of steps) {
    const result = ran(function* () {
      try {
        yield* step()
      } finally {
        yield* sleep(100)
      }
    })
    t.deepEqual(result, {
      bugs: ['TypeError: planted'],
      ends: [[failed({ code: 'INTERNAL', why: 'planted' }), 100]],
    })
  }
})

test('a runner that reports no bugs throws them', (t) => {
  t.throws(() => new Runner(new World(1).clock(0)).run(waitFor(broken)), { message: 'planted' })
})

test('waits that end at once do not grow the stack, and a second answer is ignored', (t) => {
  const { ends } = ran(function* () {
    let sum = 0
    for (let turn = 0; turn < 50_000; turn++) sum += yield* suspend<number>((resume) => [1, 2].map(resume))
    return sum
  })
  t.deepEqual(ends, [[ok(50_000), 0]])
})

test('parallel steps keep their order and their bound, and all end before a failure is thrown', (t) => {
  t.deepEqual(ran(() => parallel([300, 100, 400], after, 2)).ends, [[ok([300, 100, 400]), 500]])
  t.deepEqual(ran(() => parallel([-100, 400], after)).ends, [[failed(NO), 400]])
  t.deepEqual(ran(() => firstOf([300, -100, 200], after)).ends, [[ok(200), 200]])
})

test('a deadline ends the wait and not the work', (t) => {
  const { ends } = ran(function* () {
    const work = yield* spawn(after(500))
    return [yield* within(100, work.join()), yield* within(1_000, work.join()), yield* poll(200, () => false)]
  })
  t.deepEqual(ends, [[ok([undefined, 500, false]), 700]])
})

test('cancellation takes effect only at a wait that allows it, which lets the port clean up', (t) => {
  for (const [cancelMs, endMs] of [
    [100, 400],
    [500, 600],
  ] as const) {
    const { ends } = ran(function* (runner) {
      const cancellation = new AbortController()
      runner.after(cancelMs, () => cancellation.abort())
      yield* sleep(300)
      yield* cancellable(cancellation.signal, (done) => ({
        cancel: () => runner.after(100, () => done(failed(NO))),
      }))
    })
    t.deepEqual(ends, [[failed(NO), endMs]])
  }
})

test('a port resumes nothing after its runner has stopped', (t) => {
  const { ends } = ran((runner) =>
    suspend((resume) =>
      runner.after(100, () => {
        runner.stop()
        resume()
      }),
    ),
  )
  t.deepEqual(ends, [])
})

test('a bug in the cancellation of a port fails only its routine', (t) => {
  const result = ran((runner) => {
    const cancellation = new AbortController()
    runner.after(100, () => cancellation.abort())
    return cancellable(cancellation.signal, () => ({ cancel: broken }))
  })
  t.deepEqual(result, {
    bugs: ['TypeError: planted'],
    ends: [[failed({ code: 'INTERNAL', why: 'planted' }), 100]],
  })
})

test('the outcome of a branch can be awaited for a while, again and again', (t) => {
  const { ends } = ran(function* () {
    const branch = yield* spawn(sleep(2_500))
    const looks = []
    while (looks.at(-1) === undefined) looks.push(yield* branch.outcomeWithin(1_000))
    return looks
  })
  t.deepEqual(ends, [[ok([undefined, undefined, ok(undefined)]), 2_500]])
})
