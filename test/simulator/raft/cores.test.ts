/** The simulated Raft cores under random faults: a bounded number of seeds on every run; `npm run test:long` has many more. */
import test from 'ava'
import { runHere } from '../../../simulator/batch.ts'
import { CORES } from '../../../simulator/raft/cores.ts'
import { FAULTS } from '../../../simulator/raft/faults.ts'
import { runSetup, runTraced, wholeHistory } from '../../../simulator/raft/run.ts'
import { drawn } from '../../../simulator/raft/setup.ts'
import { shrink } from '../../../simulator/raft/shrink.ts'
import { LONG } from '../../tier.ts'

// Goal: under random faults Raft's invariants hold after every event, every group recovers when the faults end, and
// the answers to clients are linearizable. Method: thirty seeds of half a virtual minute, one in `npm test`. After sixteen, every kind of
// fault has struck.
test('seeds with random faults hold, and every kind of fault strikes', (t) => {
  t.timeout(300_000)
  const batch = { firstSeed: 1, seeds: LONG ? 30 : 1, minutes: 0.5 }
  const reports = Array.from({ length: batch.seeds }, (_, index) => runHere(CORES, batch, 1 + index))
  t.deepEqual(
    reports.flatMap(({ ok, seed, why }) =>
      ok ? [] : [`npm run simulate -- raft --seed ${seed} --minutes 0.5: ${why}`],
    ),
    [],
  )
  if (!LONG) return
  const report = CORES.total(batch, reports, 0)
  t.deepEqual(
    FAULTS.map(({ name }) => name).filter((name) => report.faults[name] === undefined),
    [],
  )
  t.log(`${report.virtualSeconds} virtual s in ${report.cpuSeconds} s of CPU`)
})

test('one seed always gives the same events, and another seed gives others', (t) => {
  const batch = { firstSeed: 4, seeds: 1, minutes: 0.3 }
  const first = runHere(CORES, batch, 4)
  const again = runHere(CORES, batch, 4)
  const other = runHere(CORES, batch, 5)
  t.is(first.hash, again.hash)
  t.deepEqual({ ...first, cpuMs: 0 }, { ...again, cpuMs: 0 })
  t.not(first.hash, other.hash)
})

test('a group that cannot recover violates the liveness rule', (t) => {
  const setup = drawn(3, 0.1)
  // With election timeouts far below a round trip no leader is elected.
  const hopeless = {
    ...setup,
    timing: { electionTicks: 2, heartbeatTicks: 1 },
    network: { ...setup.network, delay: { minUs: 100_000, meanUs: 1_000 } },
  }
  t.regex(runSetup(hopeless, () => 0).report.why, /^I20 Liveness: /)
})

test('a failing setup is shrunk while it fails in the same way', (t) => {
  const setup = drawn(1, 5)
  const one = setup.faults[40]
  const two = setup.faults[7]
  const { setup: least } = shrink(setup, 'I0: both', ({ faults }) => {
    const both = faults.some((each) => each === one) && faults.some((each) => each === two)
    return { why: both ? 'I0: both' : faults.length < 9 ? 'I1: another' : '', atUs: (one?.atUs ?? 0) + 5 }
  })
  t.deepEqual(least.faults, [two, one])
  t.is(least.groups.length, 1)
  t.true(least.safetyUs < setup.safetyUs)
})

test("the history and the trace have the formats of Jepsen and of etcd's trace validation", (t) => {
  const setup = drawn(1, 0.1)
  const { simulation, trace, why } = runTraced(setup)
  t.is(why, '')
  // Without checkers the same events happen, for other judges.
  t.deepEqual([...wholeHistory(setup).lines()], [...simulation.history.lines()])
  const history = [...simulation.history.lines()].map((line) => JSON.parse(line) as Record<string, unknown>)
  t.true(history.length > 10)
  for (const { process, type, f, key, time } of history) {
    t.is(typeof process, 'number')
    t.true(['invoke', 'ok', 'fail', 'info'].includes(String(type)))
    t.true(['get', 'put', 'cas'].includes(String(f)))
    t.is(typeof key, 'string')
    t.is(typeof time, 'number')
  }
  const lines = trace.lines.map((line) => JSON.parse(line) as { tag: string; event: Record<string, unknown> })
  const names = new Set(lines.map(({ event }) => event['name']))
  for (const name of ['InitState', 'BecomeCandidate', 'BecomeLeader', 'Replicate', 'Commit', 'Ready']) {
    t.true(names.has(name), name)
  }
  for (const { tag, event } of lines) {
    t.is(tag, 'trace')
    for (const field of ['nid', 'state', 'role', 'log', 'conf']) t.true(field in event, field)
  }
  // The model follows line by line: a message is received in the state that the member's previous line left.
  const left = new Map<unknown, unknown>()
  for (const { event } of lines) {
    const { name, nid, state, log } = event
    if (String(name).startsWith('Receive')) t.deepEqual({ state, log }, left.get(nid))
    left.set(nid, { state, log })
  }
})
