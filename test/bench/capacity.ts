/**
 * How often the findings of `godwit capacity` hold in the following week: node test/bench/capacity.ts TRACE.csv.gz
 *
 * A row of the trace is `name,cpus,memoryMiB`, and then the busy share of the VM's CPUs in thousandths for each five minutes.
 *
 * Each finding is checked against the five-minute values of the next week. An idle VM has to stay below a tenth of a core for 99 % of
 * the time. A VM that is too large has to stay within the suggested CPUs for 99 % of the time. A VM that is too small has to be fully
 * busy for 5 % of the time.
 */
import { readFileSync } from 'node:fs'
import { gunzipSync } from 'node:zlib'
import { type Habit, HABIT_HOURS, habitsOf } from '../../node/observation/history/vm-habits.ts'

const HOUR = 12
const WEEK = 7 * 288
const mean = (values: number[]): number => values.reduce((sum, each) => sum + each, 0) / values.length
const shareAbove = (cores: number[], bound: number): number => mean(cores.map((each) => Number(each > bound)))

/** `next`: cores in use in each five minutes of the following week. */
const HOLDS: Partial<Record<Habit['finding'], (next: number[], habit: Habit) => boolean>> = {
  idle: (next) => shareAbove(next, 0.1) < 0.01,
  'too-large': (next, { suggested = 0 }) => shareAbove(next, suggested) < 0.01,
  'too-small': (next, { size = 0 }) => shareAbove(next, 0.9 * size) > 0.05,
}

const rows = gunzipSync(readFileSync(process.argv[2] ?? 0))
  .toString()
  .trim()
  .split('\n')
const found: { finding: Habit['finding']; holds: number }[] = []
let judged = 0
for (const row of rows) {
  const [cpus = 1, memoryMiB = 0, ...load] = row.split(',').slice(1).map(Number)
  const hours = Array.from({ length: load.length / HOUR }, (_, at) =>
    Math.round(mean(load.slice(at * HOUR, (at + 1) * HOUR)) / 10),
  )
  for (let end = 8 * 24; end * HOUR + WEEK <= load.length; end += 24, judged++) {
    const next = load.slice(end * HOUR, end * HOUR + WEEK).map((each) => (each * cpus) / 1_000)
    for (const habit of habitsOf({ cpus, memoryMiB, cpu: hours.slice(0, end).slice(-HABIT_HOURS) }) ?? [])
      found.push({ finding: habit.finding, holds: Number(HOLDS[habit.finding]?.(next, habit)) })
  }
}
const percent = (share: number): string => (Number.isNaN(share) ? '-' : `${(100 * share).toFixed(1)} %`)
console.log(`${rows.length} VMs, each judged on ${judged / rows.length} days`)
for (const [finding, all] of Map.groupBy(found, (each) => each.finding))
  console.log(
    `${finding}: ${percent(all.length / judged)} of VMs; holds for ${percent(mean(all.map(({ holds }) => holds)))}`,
  )
