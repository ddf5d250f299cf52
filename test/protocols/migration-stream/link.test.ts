/** Frames of a migration stream arrive once and in order, whenever and however often the link is cut. */
import test from 'ava'
import type { Failure } from '../../../protocols/errors.ts'
import type { StreamFrame } from '../../../protocols/migration-stream/messages.ts'
import { StreamReceiver } from '../../../protocols/migration-stream/receiver.ts'
import { StreamSender } from '../../../protocols/migration-stream/sender.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { type NetworkOptions, SimNetwork, type SimPeer } from '../../../simulator/network/network.ts'
import { World } from '../../../simulator/world.ts'
import { LONG, seedsUpTo } from '../../tier.ts'

const M = '01JZZZZZZZZZZZZZZZZZZZZZZZ'
const FRAME_BYTES = 10_000
const everyone = new Map(['a', 'b'].map((peer) => [peer, []]))

type Ends = {
  readonly world: World
  readonly network: SimNetwork
  readonly a: SimPeer
  readonly b: SimPeer
  readonly receiver: StreamReceiver
  readonly used: number[]
  readonly failures: { a?: Failure; b?: Failure }
  expected: { close(): void }
}

function open(
  seed: number,
  options: Partial<NetworkOptions> = {},
  use: (frame: StreamFrame) => Outcome<void> = () => ok(undefined),
  bytesPerSecond?: number,
): Ends {
  const world = new World(seed)
  const network = new SimNetwork(world, { loss: 0, wanMs: { min: 20, max: 20 }, uplinkMbit: 20, ...options })
  const [a, b] = ['a', 'b'].map((id) => network.join(id, id)) as [SimPeer, SimPeer]
  for (const { transport } of [a, b]) transport.allow(everyone)
  const used: number[] = []
  const failures: Ends['failures'] = {}
  const receiver = new StreamReceiver({ transport: b.transport, clock: b.life.clock })
  const expected = receiver.expect(
    { m: M, peer: 'a', bytesPerSecond },
    {
      begun: () => false,
      frame: (frame, done) =>
        void b.life.clock.after(0.2, () => {
          used.push(frame.number)
          done(use(frame))
        }),
      failed: (failure) => void (failures.b = failure),
    },
  )
  return { world, network, a, b, receiver, used, failures, expected }
}

/** Sends as much as there is room for, `count` frames in all. */
function pour({ a, failures }: Ends, count: number, life = 1, untilMs = Infinity): StreamSender {
  let left = count
  const fill = (): void => {
    for (; left > 0 && sender.hasRoom && a.life.clock.nowMs() < untilMs; left--)
      sender.send(left === 1 ? { kind: 'finish' } : { kind: 'memory', data: new Uint8Array(FRAME_BYTES) })
  }
  const sender = new StreamSender(
    { transport: a.transport, clock: a.life.clock },
    { m: M, peer: 'b', life, versionBytes: 0 },
    { met: () => {}, used: fill, failed: (failure) => void (failures.a = failure) },
  )
  fill()
  return sender
}

const inOrder = (used: readonly number[], count: number): boolean =>
  used.length === count && used.every((number, at) => number === at)

test('whatever is cut', (t) => {
  for (const seed of seedsUpTo(25)) {
    const ends = open(seed)
    const { world, network, used, failures } = ends
    const dice = world.random('cuts')
    const sender = pour(ends, 400)
    const cut = (): void => {
      const how = Math.floor(dice() * 3)
      if (how === 0) network.cut('a', 'b')
      else network.cutOneWay(how === 1 ? 'a' : 'b', how === 1 ? 'b' : 'a')
      world.after(dice() * 10_000, () => {
        network.heal()
        world.after(dice() * 1_000, cut)
      })
    }
    world.after(dice() * 1_500, cut)
    for (let endMs = 1_000; !sender.isIdle && endMs < 900_000; endMs += 1_000) world.run(endMs)
    t.true(inOrder(used, 400), `seed ${seed}: ${used.length}`)
    t.true(sender.isIdle)
    t.deepEqual(failures, {})
  }
})

test('ends at both ends when one has lost its state, refuses or closes', (t) => {
  const cases: [what: string, end: (ends: Ends, sender: StreamSender) => void, code: string][] = [
    ['the owner at the destination closes it', ({ expected }) => expected.close(), 'CANCELLED'],
    ['the source closes it', (_, sender) => sender.close({ code: 'DISK_FULL', path: 'x' }), 'DISK_FULL'],
    [
      'the destination restarts',
      ({ network }) => {
        network.crash('b', 'killed')
        const b = network.join('b', 'b')
        b.transport.allow(everyone)
        t.truthy(new StreamReceiver({ transport: b.transport, clock: b.life.clock }))
      },
      'CANCELLED',
    ],
    ['the source begins another one', (ends) => void pour(ends, 3, 2), 'CANCELLED'],
  ]
  for (const [what, end, code] of cases) {
    const ends = open(1)
    const sender = pour(ends, 2_000)
    ends.world.run(1_000)
    end(ends, sender)
    ends.world.run(30_000)
    const heard = Object.values(ends.failures).map((failure) => failure.code)
    t.true(heard.length > 0 && heard.every((each) => each === code), `${what}: ${heard.join()}`)
    t.true(ends.used.length < 2_000)
  }
  const refusing = open(1, {}, ({ number }) =>
    number < 9 ? ok(undefined) : failed({ code: 'DISK_FULL', path: 'x' }),
  )
  pour(refusing, 100)
  refusing.world.run(5_000)
  t.deepEqual(
    Object.values(refusing.failures).map(({ code }) => code),
    ['DISK_FULL', 'DISK_FULL'],
  )
})

test('fills the link, with a short queue when a pause is near', (t) => {
  const links = [
    [5, 100],
    [20, 20],
    [100, 5],
  ] as const
  for (const [uplinkMbit, ms] of LONG ? links : links.slice(0, 1)) {
    const ends = open(1, { uplinkMbit, wanMs: { min: ms, max: ms } })
    const sender = pour(ends, 100_000, 1, 15_000)
    ends.world.run(5_000)
    const before = ends.used.length
    ends.world.run(10_000)
    sender.shorten()
    ends.world.run(15_000)
    const bytes = (ends.used.length - before) * FRAME_BYTES
    const share = (bytes * 8) / 10 / 1e6 / uplinkMbit
    t.true(share > 0.9, `${uplinkMbit} Mbit/s: ${share.toFixed(2)} of it`)
    const lateMs = ends.world.nowMs
    sender.send({ kind: 'finish' })
    while (!sender.isIdle) ends.world.run(ends.world.nowMs + 1)
    const queueMs = ends.world.nowMs - lateMs - 2 * ms
    t.true(queueMs < 60 + ms / 2, `${uplinkMbit} Mbit/s: ${queueMs.toFixed(0)} ms`)
  }
})

test('keeps the limit of the move', (t) => {
  const ends = open(1, {}, undefined, 500_000)
  pour(ends, 100_000)
  ends.world.run(20_000)
  const bytes = ends.used.length * FRAME_BYTES
  t.true(bytes > 8e6 && bytes < 10.5e6, String(bytes))
})
