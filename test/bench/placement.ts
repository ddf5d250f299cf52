/**
 * The planner on public traces. A judge that shares no code with the product replays every step (judge.mjs); it comes with the data, and
 * with a simple search to compare with (engine.mjs, "the probe"). Figures have the judge's names.
 */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { losses, planning } from '../../node/placement/planner/plan.ts'
import { DEFAULT_POLICY, GOALS } from '../../node/placement/planner/policy.ts'
import { largeSite } from '../node/placement/planner-sites.ts'
import { type Bench, lower, type Row, row } from './bench.ts'

type Figures = Record<string, number>
type Goal = Pick<Row, 'aim' | 'must'>

const SUITES: Readonly<Record<string, Record<string, Goal>>> = {
  balance: {
    reached: { must: 70, aim: 72 },
    gibOfHbal: { must: 0.9, aim: 0.75 },
    movesOfHbal: { must: 1, aim: 0.95 },
    scoreOfHbalAtItsMoves: { must: 0.9, aim: 0.72 },
  },
  exact: { within5Percent: { must: 900, aim: 985 } },
  large: { after: { must: 0.1 }, moves: { must: 800, aim: 650 }, seconds: { must: 10, aim: 1 } },
  squeeze: { asleep: { must: 97, aim: 101 } },
  packing: {},
  busy: { unmetOverProbe: { must: 1.1, aim: 0.9 }, movesOverProbe: { must: 2, aim: 0.8 } },
  power: { savedPercent: { must: 25, aim: 30 } },
  planetlab: {},
}
const QUICK = new Set(['large', 'squeeze'])
const HIGHER = new Set(['reached', 'optimal', 'within5Percent', 'asleep', 'savedPercent'])

export const placement: Bench = ({ data, judge, only = '', print, quick }) => {
  const folder = judge ?? resolve(data ?? '', '../reference/probes/placement')
  if (data === undefined || !existsSync(join(folder, 'judge.mjs'))) {
    const note =
      'needs --data FOLDER with the traces, and --judge FOLDER with judge.mjs and engine.mjs unless they are beside it'
    return Promise.resolve({ rows: [], note, impossible: true })
  }
  const run = (suite: string, ...engine: string[]): Figures => {
    const startMs = performance.now()
    const args = [join(folder, 'judge.mjs'), data, suite, '--', process.execPath, ...engine]
    const { status, stderr, stdout } = spawnSync(process.execPath, args, { encoding: 'utf8' })
    if (status !== 0) throw new Error(`${suite}: ${stdout}${stderr}`)
    print(stdout.trim())
    const { suite: _, ...figures } = JSON.parse(stdout) as Figures
    return { ...figures, seconds: (performance.now() - startMs) / 1_000 }
  }
  const rows = Object.entries(SUITES).flatMap(([suite, goals]) => {
    if (!suite.startsWith(only) || (quick && !QUICK.has(suite))) return []
    const own = run(suite, join(import.meta.dirname, 'placement/engine.ts'))
    const probe = run(suite, join(folder, 'engine.mjs'))
    if (suite === 'busy') {
      own['unmetOverProbe'] = own['unmetPercent']! / probe['unmetPercent']!
      own['movesOverProbe'] = own['movesPerSiteWeek']! / probe['movesPerSiteWeek']!
    }
    if (suite === 'power') {
      const none = run(suite, join(folder, 'engine.mjs'), 'none')
      for (const each of [own, probe]) each['savedPercent'] = 100 * (1 - each['kWh']! / none['kWh']!)
    }
    return [...rowsOf(suite, own, goals), ...rowsOf(`probe, ${suite}`, probe, {})]
  })
  if ('slices'.startsWith(only))
    rows.push(lower('slices', 'longest_ms', longestSliceMs(), 'ms', { must: 50 }))
  return Promise.resolve({
    rows,
    note: 'default policy; seconds include the start of the judge and of the engine',
  })
}

const rowsOf = (name: string, figures: Figures, goals: Record<string, Goal>): Row[] =>
  Object.entries(figures).map(([metric, value]) =>
    row({
      case: name,
      metric,
      value,
      unit: '',
      better: HIGHER.has(metric) ? 'higher' : 'lower',
      ...goals[metric],
    }),
  )

/** CPU time of this thread between two pauses: all goals, 256 hosts, 4,000 VMs with a day of load, and code that has not run before. */
function longestSliceMs(): number {
  const site = largeSite(256, 4_000)
  const policies = [true, false].map((keepsSpare) => ({ ...DEFAULT_POLICY, goals: GOALS, keepsSpare }))
  let longestMs = 0
  for (const search of [...policies.map((policy) => planning(site, policy)), losses(site, DEFAULT_POLICY)])
    for (let isDone = false; !isDone;) {
      const before = process.threadCpuUsage()
      isDone = search.next().done === true
      const { system, user } = process.threadCpuUsage(before)
      longestMs = Math.max(longestMs, (system + user) / 1_000)
    }
  return longestMs
}
