import test from 'ava'
import { pacedTurns } from '../../../node/drivers/common/waits.ts'

test('paced work runs two at a time, in order, also after a failure', async (t) => {
  const paced = pacedTurns(2, 60_000)
  const begun: number[] = []
  let running = 0
  let most = 0
  const work = async (n: number): Promise<number> => {
    begun.push(n)
    most = Math.max(most, ++running)
    await new Promise(setImmediate)
    running--
    if (n === 1) throw new Error('failed')
    return n
  }
  const ends = await Promise.all([0, 1, 2, 3, 4].map((n) => paced(() => work(n)).catch(() => 'failed')))
  t.deepEqual({ ends, begun, most }, { ends: [0, 'failed', 2, 3, 4], begun: [0, 1, 2, 3, 4], most: 2 })
})

test('paced work that hangs holds up no other', async (t) => {
  const paced = pacedTurns(1, 10)
  const hanging = Promise.withResolvers<string>()
  const first = paced(() => hanging.promise)
  // The timer of a turn does not keep a process alive.
  const alive = setTimeout(() => {}, 60_000)
  t.teardown(() => clearTimeout(alive))
  t.is(await paced(async () => 'second'), 'second')
  hanging.resolve('first')
  t.is(await first, 'first')
})
