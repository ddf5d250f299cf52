import test from 'ava'
import { Cluster } from '../../simulator/cluster.ts'
import { World } from '../../simulator/world.ts'
import { fc, testProp } from '../properties.ts'

testProp(
  'no event runs before its time, and a wait that is repeated until a moment has come ends',
  [fc.double({ min: 0, max: 1e9, noNaN: true }), fc.double({ min: 0, max: 100, noNaN: true })],
  (t, startMs, delayMs) => {
    const world = new World(1)
    world.run(startMs)
    const due = world.nowMs + delayMs
    let waits = 0
    const wait = (): void => {
      if (world.nowMs < due && ++waits < 10) world.after(due - world.nowMs, wait)
    }
    wait()
    world.run(startMs + delayMs + 1)
    t.true(waits <= 3, `${waits} waits`)
    t.true(Number.isInteger(Math.round(world.nowMs * 1e6) / 1e3), `${world.nowMs}`)
  },
)

test('events at one time run in the order in which they were scheduled, and later times never first', (t) => {
  const world = new World(1)
  const ran: number[] = []
  for (const [n, atMs] of [5.0004, 5.0001, 5.001, 0, 5.0011].entries()) world.at(atMs, () => ran.push(n))
  world.run(10)
  t.deepEqual(ran, [3, 0, 1, 2, 4])
})

test('a run ends when events go on without a delay, and names their origins', (t) => {
  const world = new World(1, undefined, 5_000)
  const again = (): void => void world.after(0, again)
  world.after(7, again)
  const error = t.throws(() => world.run(1_000))
  t.regex(error.message, /^time stands still at 7 ms: 5000 events without a delay/)
  t.regex(error.message, /times again \(simulator\/world\.test\.ts:\d+/)
})

// A matrix of latencies decides when the messages, elections and timeouts of a mesh coincide: on some, a rounded difference
// of two times once made a timer set itself again and again for the same moment. The long tier tries a thousand.
test('time goes on whatever the latencies between sites are', (t) => {
  const matrices = process.env['GODWIT_LONG'] === '1' ? 1_000 : 5
  t.timeout(1_200_000)
  for (let seed = 1; seed <= matrices; seed++) {
    const world = new World(seed)
    const dice = world.random('matrix')
    const sites = Array.from({ length: 3 + dice.below(5) }, (_, n) => ({ name: `site${n}`, peers: 1 }))
    const cluster = new Cluster(world, { sites, memoryMiB: 1_024, images: new Map() })
    for (const host of cluster.hosts) host.plug()
    // Whole milliseconds coincide most, thirds are never exact.
    const unit = dice.pick([1, 1 / 3, 0.001])
    for (const [n, { name }] of sites.entries())
      for (const other of sites.slice(n + 1))
        cluster.network.links.setLatency(name, other.name, unit * Math.round((1 + dice.below(200)) / unit))
    let isFormed = false
    cluster.form(() => (isFormed = true))
    world.run(20_000)
    t.true(isFormed, `seed ${seed}`)
  }
})
