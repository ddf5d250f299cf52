/**
 * Figures that need more runs than a lab allows: the time without a leader over a thousand seeds, at the distances of
 * Ongaro's thesis (chapter 9), and how often a leader is replaced without cause in a day on a slow and lossy link.
 * Runs the simulated Raft cores with the product's timing. A seed that breaks any other rule is an error.
 */
import { runBatch } from '../../../simulator/batch.ts'
import { CORES } from '../../../simulator/raft/cores.ts'
import { type Row, row } from '../bench.ts'

type RunOptions = { readonly quick: boolean; readonly print: (line: string) => void }

export async function simulated({ quick, print }: RunOptions): Promise<Row[]> {
  const total = async (scenario: string, seeds: number) => {
    const report = await runBatch(CORES, { firstSeed: 1, seeds, scenario })
    if (!report.ok) throw new Error(`${scenario}: seeds ${report.failed.join(' ')} did not hold`)
    print(`${scenario}: ${seeds} seeds, ${report.virtualSeconds} virtual s in ${report.cpuSeconds} s of CPU`)
    return report
  }
  const deaths = await total('wan/us-5', quick ? 20 : 1_000)
  const days = await total('wan/day-150ms-2pct', quick ? 1 : 10)
  const { mean = null, p999 = null } = deaths.figures['leaderless_ms'] ?? {}
  const leaderless = { metric: 'leaderless_ms', unit: 'ms', better: 'lower' } as const
  const near = `simulated, 30-40 ms one way, 5 voters, ${deaths.seeds} seeds`
  return [
    row({ ...leaderless, case: `${near}, mean`, value: mean, must: 475, aim: 350 }),
    row({ ...leaderless, case: `${near}, p99.9`, value: p999, must: 1_500, aim: 1_000 }),
    row({
      case: `simulated, 150 ms RTT and 2 % loss, 5 voters, ${days.seeds} days`,
      metric: 'spurious_per_day',
      value: days.figures['elected']?.mean ?? null,
      unit: 'leader changes',
      must: 0,
      better: 'lower',
    }),
  ]
}
