/** A guest that changes its memory faster than the link carries it. */
import test from 'ava'
import type { Qmp } from '../../../../node/drivers/qemu/qmp.ts'
import { BusyGuest } from '../../../../node/drivers/qemu/transfer/busy-guest.ts'

function fake(): { qmp: Qmp; said: object[] } {
  const said: object[] = []
  const execute = (name: string, terms: object = {}): Promise<unknown> =>
    Promise.resolve(void said.push({ name, ...terms }))
  return { qmp: { execute } as unknown as Qmp, said }
}

const pass = (passes: number, throttle = 0) => ({ passes, throttle })

test('its pause may get longer from second to second, up to what the operator allows', async (t) => {
  const limits = async (pauseMsMax?: number): Promise<unknown[]> => {
    const { qmp, said } = fake()
    const guest = new BusyGuest('web', { ifBusy: 'wait', ...(pauseMsMax && { pauseMsMax }) })
    await guest.begin(qmp)
    for (let second = 0; second < 30; second++) await guest.check(qmp, pass(2), second * 1_000)
    return said.map((each) => (each as { 'downtime-limit': number })['downtime-limit'])
  }
  t.deepEqual(await limits(), [30, 60, 120, 240, 480, 960, 1_000])
  t.deepEqual(await limits(200), [30, 60, 120, 200])
  t.deepEqual(await limits(10), [10])
})

test('warm: it is paused 20 s after the first pass, once', async (t) => {
  const { qmp, said } = fake()
  const guest = new BusyGuest('web', { ifBusy: 'warm' })
  await guest.check(qmp, pass(1), 0)
  await guest.check(qmp, pass(1), 90_000)
  await guest.check(qmp, pass(2), 100_000)
  t.deepEqual(said, [])
  await guest.check(qmp, pass(10), 120_000)
  await guest.check(qmp, pass(11), 150_000)
  t.deepEqual(said, [{ name: 'migrate-set-parameters', 'downtime-limit': 2_000_000 }])
})

test('abort: the move is refused; wait and throttle: it goes on', async (t) => {
  const { qmp } = fake()
  const after20s = async (ifBusy: 'abort' | 'wait' | 'throttle'): Promise<void> => {
    const guest = new BusyGuest('web', { ifBusy })
    await guest.check(qmp, pass(2), 0)
    await guest.check(qmp, pass(3), 20_000)
  }
  await t.throwsAsync(after20s('abort'), { message: /faster than the link/ })
  await t.notThrowsAsync(after20s('wait'))
  await t.notThrowsAsync(after20s('throttle'))
})

test('a warm move pauses it right after the first pass, and never slows it down', async (t) => {
  const { qmp, said } = fake()
  const guest = new BusyGuest('web', { ifBusy: 'throttle', isWarm: true })
  t.false(guest.isThrottled)
  await guest.check(qmp, pass(1), 90_000)
  t.deepEqual(said, [])
  await guest.check(qmp, pass(2), 91_000)
  t.deepEqual(said, [{ name: 'migrate-set-parameters', 'downtime-limit': 2_000_000 }])
})

test('throttling that does not help ends the move', async (t) => {
  const { qmp } = fake()
  /** @returns The second in which the move is refused. */
  const end = async (sample: (second: number) => ReturnType<typeof pass>): Promise<number> => {
    const guest = new BusyGuest('web', {})
    for (let second = 0; second < 2_000; second++) {
      const error = await guest.check(qmp, sample(second), second * 1_000).catch((error: unknown) => error)
      if (error === undefined) continue
      t.like(error, { failure: { code: 'MOVE_REFUSED', next: 'godwit vm move web --on-nonconverge warm' } })
      return second
    }
    return Infinity
  }
  t.is(await end((second) => pass(2 + second, Math.min(99, second * 10))), 40)
  t.is(await end((second) => pass(2 + Math.floor(second / 100), 99)), 200, 'a long pass may be the last one')
  t.is(await end((second) => pass(2 + second, second < 100 ? 0 : 50)), 700)
  t.is(await end(() => pass(1)), Infinity, 'the first pass takes as long as the link needs')
})
