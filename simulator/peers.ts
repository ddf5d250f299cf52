/**
 * Defines the simulation of whole peers: how to run one seed of a scenario, how to sum up a batch, and how to print
 * both.
 */
import type { Kind, Range } from './kind.ts'
import { runSeed, type SeedReport } from './scenario.ts'
import { scenarioNamed } from './scenarios.ts'

type PeersJob = Range & {
  readonly scenario: string
  readonly peers: number
  readonly virtualMs?: number
}

type PeersTotal = {
  readonly scenario: string
  readonly ok: boolean
  readonly seeds: number
  readonly failed: readonly number[]
  /** The situations that the scenario is meant to cover and that no seed reached. */
  readonly missing: readonly string[]
  readonly virtualMs: number
  readonly cpuMs: number
  readonly wallMs: number
}

/**
 * The batch size from which every situation that a scenario is meant to cover must have been reached. A smaller batch
 * may miss a situation by chance.
 */
const MOMENTS_AFTER_SEEDS = 20

export const PEERS: Kind<PeersJob, SeedReport, PeersTotal> = {
  name: 'peers',
  run({ scenario, peers, virtualMs }, seed, cpuMs) {
    const named = scenarioNamed(scenario)
    if (named === undefined) throw new Error(`no scenario ${scenario}`)
    return runSeed(named, { seed, peers, ...(virtualMs !== undefined && { virtualMs }) }, cpuMs)
  },
  total,
  seedText,
  totalText,
}

function total({ scenario }: PeersJob, reports: readonly SeedReport[], wallMs: number): PeersTotal {
  const failed = reports.filter(({ ok }) => !ok).map(({ seed }) => seed)
  const missing = Object.keys(reports[0]?.moments ?? {}).filter((name) =>
    reports.every(({ moments }) => !moments[name]),
  )
  return {
    scenario,
    ok: failed.length === 0 && (missing.length === 0 || reports.length < MOMENTS_AFTER_SEEDS),
    seeds: reports.length,
    failed: failed.toSorted((a, b) => a - b),
    missing,
    virtualMs: sum(reports.map(({ atMs }) => atMs)),
    cpuMs: sum(reports.map(({ cpuMs }) => cpuMs)),
    wallMs: Math.round(wallMs),
  }
}

const sum = (numbers: readonly number[]): number => numbers.reduce((all, each) => all + each, 0)

function seedText(report: SeedReport): string {
  const { seed, ok, atMs, cpuMs, events, hash, moments, counts } = report
  const ratio = (atMs / Math.max(1, cpuMs)).toFixed(1)
  const reached = Object.entries(moments).map(([name, times]) => `${name} ${times}`)
  const figures = Object.entries(counts).map(([name, value]) => `${name} ${value}`)
  const text =
    `seed ${seed} ${ok ? 'held' : 'FAILED'}  ${(atMs / 1_000).toFixed(1)} virtual s in ${(cpuMs / 1_000).toFixed(2)} s of CPU ` +
    `(${ratio} x), ${events} events, hash ${hash.slice(0, 16)}\n` +
    `  moments: ${reached.join(', ')}\n${figures.length > 0 ? `  counts: ${figures.join(', ')}\n` : ''}`
  if (ok) return text
  return (
    `${text}${report.trace.map((line) => `  ${line}\n`).join('')}  ${report.why}\n` +
    `  again: npm run simulate -- ${report.scenario} --peers ${report.peers} --seed ${seed}\n`
  )
}

/** Formats the result of a batch. The text is empty for a single seed, whose own report says everything. */
function totalText({ ok, seeds, failed, missing, virtualMs, cpuMs, wallMs }: PeersTotal): string {
  if (seeds === 1) return ''
  const faults = [
    ...(failed.length > 0 ? [`failed: ${failed.join(' ')}`] : []),
    ...(missing.length > 0 ? [`never reached: ${missing.join(' ')}`] : []),
  ]
  return (
    `${ok ? 'held' : 'FAILED'}: ${seeds - failed.length} of ${seeds} seeds, ${virtualMs / 1_000} virtual s in ` +
    `${(cpuMs / 1_000).toFixed(1)} s of CPU and ${(wallMs / 1_000).toFixed(1)} s${faults.length > 0 ? `; ${faults.join('; ')}` : ''}\n`
  )
}
