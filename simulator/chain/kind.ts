/**
 * Defines the `chain` simulation, whose sites are the shops of a retail chain: how to run one seed, how to sum up a
 * batch, and how to print both.
 */
import type { Kind, Range } from '../kind.ts'
import type { Finding } from './chain.ts'
import { type SavedScript, variantOf } from './added-faults.ts'
import { type Claim, CLAIMS } from './claims/told.ts'
import { leftOut } from './coverage.ts'
import { type ChainReport, runChain, type ChainOptions } from './run.ts'
import { printStep } from './script.ts'
import { shrink } from './shrink.ts'

type Total = {
  readonly ok: boolean
  readonly seeds: number
  readonly failed: readonly number[]
  /** Operations that never succeeded, spec keys that no guest had, and moments of a disk merge that no seed reached. */
  readonly leftOut: readonly string[]
  /** Each kind of claim, with how often it was put to the test. */
  readonly claims: readonly (readonly [Claim, number])[]
  readonly commands: number
  readonly cpuMs: number
}

/** With `saved`, the numbers of a batch are those of variants of these scripts (added-faults.ts) instead of seeds. */
type Job = ChainOptions & { readonly saved?: readonly SavedScript[] | undefined }

async function run(job: Job, number: number, cpuMs: () => number): Promise<ChainReport> {
  if (job.saved === undefined) return runChain(job, number, cpuMs)
  const { name, script, seed } = variantOf(job.saved, number)
  const report = await runChain({ ...job, script }, seed, cpuMs)
  const variant = report.ok ? [] : [`# seed ${seed}, from ${name}`, ...script.map(printStep)]
  return { ...report, seed: number, trace: [...report.trace, ...variant] }
}

export const CHAIN: Kind<Range & Job, ChainReport, Total, Promise<ChainReport>> = {
  name: 'chain',
  run,
  total: ({ saved }, reports) => ({
    ok: reports.every(({ ok }) => ok),
    seeds: reports.length,
    failed: reports.flatMap(({ ok, seed }) => (ok ? [] : seed)).toSorted((a, b) => a - b),
    leftOut: saved ? [] : leftOut(new Set(reports.flatMap(({ reached }) => reached))),
    claims: CLAIMS.map((claim) => [claim, reports.reduce((sum, { claims }) => sum + claims[claim], 0)]),
    commands: reports.reduce((sum, { counts }) => sum + counts.commands, 0),
    cpuMs: reports.reduce((sum, { cpuMs }) => sum + cpuMs, 0),
  }),
  seedText: ({ atMs, counts, cpuMs, findings, hash, ok, seed, trace }) =>
    lines([
      ...trace,
      `seed ${seed} ${ok ? 'held' : 'FAILED'}  ${seconds(atMs)} virtual s in ${seconds(cpuMs)} s of CPU, ${counts.commands} commands ` +
        `(${counts.succeeded} succeeded), ${counts.faults} faults, ${counts.writes} writes, ${counts.merges} merges, hash ${hash.slice(0, 16)}`,
      ...findings.map((finding) => `  ${printFinding(finding)}`),
    ]),
  totalText(total) {
    const { commands, cpuMs, failed, ok, seeds } = total
    if (seeds === 1) return ''
    return lines([
      `${ok ? 'held' : 'FAILED'}: ${seeds - failed.length} of ${seeds} seeds, ${commands} commands in ${seconds(cpuMs)} s of CPU`,
      `  claims tried: ${total.claims.map(([claim, times]) => `${claim} ${times}`).join(', ')}`,
      ...(ok ? [] : [`  failed: ${failed.join(' ')}`]),
      ...(total.leftOut.length === 0 ? [] : [`  never reached: ${total.leftOut.join(', ')}`]),
    ])
  },
}

/**
 * Shrinks the script of a failed seed, and returns as text the shortest script found that reproduces its first
 * violation.
 */
export async function shrunk(
  { shops }: ChainOptions,
  { findings: [first], script, seed }: ChainReport,
): Promise<string> {
  if (first === undefined) return ''
  const small = await shrink(
    script,
    first,
    async (steps) => (await runChain({ shops, script: steps }, seed, () => 0)).findings,
  )
  return lines([
    `# ${small.script.length} of ${script.length} steps, after ${small.tries} runs: npm run simulate -- chain --shops ${shops} --seed ${seed} --script FILE`,
    ...small.script.map(printStep),
    `# ${printFinding(small.finding).split('\n')[0]}`,
  ])
}

export const printFinding = ({ atMs, rule, subject, what }: Finding): string =>
  `${seconds(atMs)} s, ${rule}: ${subject}: ${what}`

const seconds = (ms: number): string => (ms / 1_000).toFixed(1)
const lines = (all: readonly string[]): string => all.map((line) => `${line}\n`).join('')
