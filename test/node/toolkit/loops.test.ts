import test from 'ava'
import { Runner, sleep } from '../../../node/base/routine.ts'
import { type Loop, Loops } from '../../../node/toolkit/loops.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { World } from '../../../simulator/world.ts'

/** A peer with one loop. `passes` has the key and the second of each pass. */
function peerWith({ run, ...row }: Partial<Loop<unknown>>) {
  const world = new World(1)
  const clock = world.clock(0)
  const site = { role: 'leader' }
  const bugs: unknown[] = []
  const passes: string[] = []
  const peer = {
    agreement: { site, mesh: { role: 'follower' } },
    bugs: { runner: () => new Runner(clock, (error) => bugs.push(error)) },
    ports: { clock },
    isReady: () => true,
    isStarted: () => true,
  }
  const loops = new Loops(() => peer, clock)
  const noted: Loop<unknown>['run'] = (context, key) => {
    passes.push(`${key}${Math.round(world.nowMs / 1_000)}`)
    return run?.(context, key)
  }
  loops.add([{ name: 'tidy', on: 'site-leader', due: () => true, delayMs: 1_000, ...row, run: noted }])
  const changeAndRunTo = (second: number): void => {
    loops.update()
    world.run(second * 1_000 + 100)
  }
  return { bugs, changeAndRunTo, loops, passes, peer, site }
}

test('each key has one pass at a time, and a slow one holds up no other', (t) => {
  const { changeAndRunTo, passes } = peerWith({
    due: () => ['a', 'b'],
    run: (_, key) => sleep(key === 'a' ? 4_000 : 1_000),
  })
  for (const second of [1, 2, 6]) changeAndRunTo(second)
  t.deepEqual(passes, ['a1', 'b1', 'b3', 'b5', 'a6'])
})

test('a loop waits for the leadership, and ends with it and with its peer', (t) => {
  const { changeAndRunTo, loops, passes, site } = peerWith({ end: () => void passes.push('end') })
  site.role = 'follower'
  changeAndRunTo(3)
  site.role = 'leader'
  changeAndRunTo(4.2)
  site.role = 'follower'
  changeAndRunTo(8)
  site.role = 'leader'
  changeAndRunTo(9.2)
  loops.stop()
  changeAndRunTo(20)
  t.deepEqual(passes, ['4', 'end', '9', 'end'])
})

test('a failure is kept, and no change shortens the pause after it', (t) => {
  const { changeAndRunTo, loops, passes } = peerWith({
    retryMs: 5_000,
    run: (): void => void (passes.length === 1 && refuse({ code: 'USAGE', why: 'no' })),
  })
  changeAndRunTo(2)
  t.like(loops.failures().get('tidy'), { why: 'no', count: 1, isFailing: true })
  changeAndRunTo(7)
  t.like(loops.failures().get('tidy'), { why: 'no', count: 1, isFailing: false })
  t.deepEqual(passes, ['1', '7'])
})

test('a change ends a rest, also one that came during the pass', (t) => {
  const { changeAndRunTo, passes } = peerWith({
    *run() {
      yield* sleep(1_000)
      return { restMs: 10_000 }
    },
  })
  for (const second of [1, 20, 25]) changeAndRunTo(second)
  t.deepEqual(passes, ['1', '3', '15', '21'])
})

test('a bug fails its pass, and the loop continues after a pause', (t) => {
  const { bugs, changeAndRunTo, loops, passes } = peerWith({ run: () => JSON.parse('{') as void })
  changeAndRunTo(40)
  t.deepEqual([passes, bugs.length], [['1', '32'], 2])
  t.regex(loops.failures().get('tidy')?.why ?? '', /^a bug in godwit/)
})

test('a loop without a delay does not spin, whether it succeeds or fails', (t) => {
  for (const run of [() => {}, () => refuse({ code: 'USAGE', why: 'no' })]) {
    const { changeAndRunTo, passes } = peerWith({ delayMs: 0, run })
    changeAndRunTo(0.85)
    t.is(passes.length, 10)
  }
})

test('work that becomes due without a change is found', (t) => {
  let looks = 0
  const { changeAndRunTo, passes } = peerWith({ due: () => looks++ > 0 })
  changeAndRunTo(6)
  t.deepEqual(passes, ['6'])
})

test('what a pass remembers after the leadership is lost is forgotten too', (t) => {
  const { changeAndRunTo, passes, site } = peerWith({
    run: () => sleep(3_000),
    end: () => void passes.push('end'),
  })
  changeAndRunTo(2)
  site.role = 'follower'
  changeAndRunTo(9)
  t.deepEqual(passes, ['1', 'end', 'end'])
})

test('a failure of spawned work counts once', (t) => {
  const failure = { code: 'USAGE', why: 'no' } as const
  const { changeAndRunTo, loops } = peerWith({ run: () => ({ restMs: 0, failure }) })
  changeAndRunTo(5)
  t.like(loops.failures().get('tidy'), { why: 'no', count: 1, isFailing: true })
})

test('a removed peer runs only the loops that outlast its removal', (t) => {
  const counts = [{}, { outlastsRemoval: true as const }].map((row) => {
    const { changeAndRunTo, passes, peer } = peerWith(row)
    peer.isReady = () => false
    changeAndRunTo(2)
    return passes.length
  })
  t.deepEqual(counts, [0, 2])
})
