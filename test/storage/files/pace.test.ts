import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import { FULL_SPEED, Pace } from '../../../storage/files/system/pace.ts'

const MIB = 1024 ** 2

/** Runs turns of 20 ms side by side. @returns When each began and ended. */
function turnsAt(pace: Pace, count: number): Promise<{ beganMs: number; endedMs: number }[]> {
  const work = async () => {
    const beganMs = performance.now()
    await sleep(20)
    return { beganMs, endedMs: performance.now() }
  }
  return Promise.all(Array.from({ length: count }, () => pace.turn(work)))
}

test('work that has time takes one turn after the other, and rests in between', async (t) => {
  const turns = await turnsAt(new Pace(async () => false), 3)
  for (const at of [1, 2]) t.true((turns[at]?.beganMs ?? 0) - (turns[at - 1]?.endedMs ?? 0) >= 15)
})

test('work that becomes urgent takes its turns side by side', async (t) => {
  let isUrgent = false
  const pace = new Pace(async () => isUrgent)
  await turnsAt(pace, 1)
  isUrgent = true
  await sleep(600)
  const [first, second] = await turnsAt(pace, 2)
  t.true((second?.beganMs ?? Infinity) < (first?.endedMs ?? 0))
})

test('a turn that fails does not hold up the next one', async (t) => {
  const pace = new Pace(async () => false)
  await t.throwsAsync(pace.turn(() => Promise.reject(new Error('failed'))))
  t.is(await pace.turn(async () => 1), 1)
})

test('only work that has time syncs in small parts', async (t) => {
  const syncsAt = async (pace: Pace): Promise<number> => {
    let syncs = 0
    const wrote = pace.syncing(async () => void syncs++)
    for (let part = 0; part < 64; part++) await wrote(MIB / 8)
    return syncs
  }
  t.is(await syncsAt(new Pace(async () => false)), 16)
  t.is(await syncsAt(FULL_SPEED), 0)
})
