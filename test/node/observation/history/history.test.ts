import test from 'ava'
import { Runner } from '../../../../node/base/routine.ts'
import { LoadHistory } from '../../../../node/observation/history/history.ts'
import type { Points, Query } from '../../../../node/observation/history/points.ts'
import { HOST } from '../../../../node/rpc/history-tiers.ts'
import { joined, questionOf } from '../../../../node/features/monitoring/history.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import { ok, type Outcome } from '../../../../protocols/outcome.ts'
import { memoryStore } from './memory-store.ts'

const START = Date.parse('2026-11-21T00:00:00Z')
const VM = 'harbour1-01JD6ZXQ9Y3V5T7W8K2M4N6P0R'
const HOUR = 3_600_000
const GIB = 1024 ** 3

/** A host whose time passes only in `run`. Its VM keeps one of two CPUs busy. */
function host(store = memoryStore(), startMs = START) {
  let nowMs = 0
  let timers: { atMs: number; run: () => void }[] = []
  const events: string[] = []
  const wallMs = (): number => startMs + nowMs
  const seconds = (): number => wallMs() / 1_000
  const clock: Clock = {
    nowMs: () => nowMs,
    wallMs,
    after(delayMs, run) {
      const timer = { atMs: nowMs + delayMs, run }
      if (delayMs === 0) setImmediate(run)
      else timers.push(timer)
      return { cancel: () => void (timers = timers.filter((each) => each !== timer)) }
    },
  }
  const history = new LoadHistory(
    {
      clock,
      events: { record: (code) => void events.push(code) },
      host: {
        counters: () => ({
          cpuAll: 400 * seconds(),
          cpuBusy: 100 * seconds(),
          cpuStolen: 0,
          memoryTotalBytes: 4 * GIB,
          memoryUsedBytes: GIB,
          diskReadBytes: 0,
          diskWrittenBytes: 1_000 * seconds(),
          receivedBytes: 0,
          sentBytes: 0,
          diskTotalBytes: 1_000 * GIB,
          // 24 GiB a day.
          diskFreeBytes: (1_000 - (wallMs() - START) / HOUR) * GIB,
        }),
      },
      drivers: {
        guests: {
          usage: (done) =>
            done(
              ok([
                {
                  vm: VM,
                  cpuSeconds: seconds(),
                  memoryBytes: GIB / 2,
                  diskReadBytes: 0,
                  diskWrittenBytes: 0,
                },
              ]),
            ),
        },
      },
      loadHistory: store,
    },
    { peerName: 'quay', meshTimeMs: () => clock.wallMs(), size: () => ({ cpus: 2, memoryMiB: 1_024 }) },
  )
  const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))
  return {
    history,
    store,
    events,
    wallMs,
    run: async (ms: number): Promise<void> => {
      const endMs = nowMs + ms
      for (;;) {
        const [next] = timers.toSorted((a, b) => a.atMs - b.atMs)
        if (next === undefined || next.atMs > endMs) break
        nowMs = next.atMs
        timers = timers.filter((each) => each !== next)
        next.run()
        await turn()
      }
      nowMs = endMs
    },
    read: (query: Partial<Query>): Promise<Outcome<Points>> =>
      new Promise((resolve) =>
        new Runner(clock).run(
          history.points({
            endMs: wallMs(),
            stepMs: 60_000,
            points: 5,
            measures: ['cpu', 'memory'],
            ...query,
          }),
          resolve,
        ),
      ),
  }
}

test('the load of the host and its VMs is known from the first minute on, and after a restart', async (t) => {
  const first = host()
  first.history.start()
  await first.run(3 * 60_000)
  t.is(first.history.latest()?.values.get(VM)?.[0], 0.5)
  const read = await first.read({})
  const cpu = read.ok ? read.value.get(VM)?.cpu : undefined
  t.deepEqual([...(cpu ?? [])], [NaN, NaN, 0.5, 0.5, 0.5])
  // The first process is killed: it stops without a word.
  const second = host(memoryStore(first.store.records), first.wallMs() + 30_000)
  second.history.start()
  await second.run(60_000)
  const after = await second.read({ stepMs: 10_000, points: 27, subject: HOST })
  const known = [...((after.ok ? after.value.get(HOST)?.cpu : undefined) ?? [])]
  t.true(known.filter((value) => value === 0.25).length > 20)
  t.true(known.every((value) => Number.isNaN(value) || value === 0.25))
  t.false(after.ok && after.value.has(VM))
})

test('a disk that fills up is foreseen', async (t) => {
  const { history, run, wallMs } = host()
  history.start()
  await run(4 * HOUR)
  const { fullAtMs, growthBytes } = history.disk() ?? {}
  t.is(Math.round((growthBytes ?? 0) / GIB), 24)
  // It will be full in 40 days, of which four hours cannot tell.
  t.is(fullAtMs, undefined)
  t.true(wallMs() > START)
})

test('a disk that cannot be written is reported once, and when it works again', async (t) => {
  const store = memoryStore()
  let isFull = true
  const write = store.write.bind(store)
  store.write = (changes, done) => {
    if (!isFull) return write(changes, done)
    setImmediate(() => done({ ok: false, failure: { code: 'DISK_FULL', path: 'x' } }))
  }
  const { events, history, run } = host(store)
  history.start()
  await run(5 * 60_000)
  t.deepEqual(events, ['history-unwritable'])
  isFull = false
  await run(2 * 60_000)
  t.deepEqual(events, ['history-unwritable', 'history-writable'])
})

const ask = { hours: 24, stepSeconds: 0, until: '' }
const questions: [what: string, given: Partial<typeof ask>, one: boolean, step: number, points: number][] = [
  ['a day', {}, false, 1_800, 48],
  ['an hour', { hours: 1 }, false, 60, 60],
  ['a week', { hours: 168 }, false, 10_800, 56],
  ['two years', { hours: 17_520 }, false, 604_800, 105],
  ['a step that is no longer kept', { hours: 48, stepSeconds: 10 }, true, 300, 576],
  ['an old time', { hours: 1, stepSeconds: 10, until: '2026-10-01T00:00:00Z' }, true, 3_600, 1],
  ['eight hours in full', { hours: 8, stepSeconds: 10 }, true, 10, 2_880],
  ['more than an answer holds', { stepSeconds: 10 }, false, 900, 96],
]
for (const [what, given, one, step, points] of questions)
  test(`the history of ${what}`, (t) => {
    const asked = questionOf(START, { ...ask, ...given }, one ? VM : undefined)
    t.deepEqual([asked.stepMs / 1_000, asked.points], [step, points])
  })

test('the lines of a VM that has moved are one', (t) => {
  t.deepEqual(
    joined({ cpu: [10, 20, null, null] }, { cpu: [null, 5, 30, null], memory: [null, 50, 50, null] }),
    {
      cpu: [10, 20, 30, null],
      memory: [null, 50, 50, null],
    },
  )
})
