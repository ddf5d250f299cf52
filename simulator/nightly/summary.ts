/** Writes the summary of a nightly run. Failures come first, each with the command that repeats it. */
import type { Fault, Night } from './night.ts'

export type About = {
  readonly day: string
  readonly commit: string
  readonly firstSeed: number
  readonly minutes: number
}

/**
 * The number of seeds from which the summary reports a situation that a scenario should cover but no seed reached. With
 * fewer seeds, missing it may be chance.
 */
const MOMENTS_AFTER_SEEDS = 20

export function summary({ day, commit, firstSeed, minutes }: About, night: Night): string {
  const { faults, mended } = night
  const walked = [...night.subjects].filter(([, { seeds }]) => seeds > 0)
  const seeds = walked.reduce((sum, each) => sum + each[1].seeds, 0)
  const unreached = [...night.subjects].filter(([, { seeds }]) => seeds === 0).map(([name]) => name)
  const verdict = faults.length === 0 ? 'All held.' : `${faults.length} failed.`
  return [
    `# Simulations of ${day}`,
    `${verdict} ${seeds} seeds from ${firstSeed} on, each run twice, in ${Math.round(minutes)} min, at ${commit || 'an unknown commit'}.`,
    ...section('Failed', faults.map(described)),
    ...section(
      'Held again',
      mended.map(({ subject, seed, why }) => `- ${subject}, seed ${seed}: ${firstLine(why)}`),
    ),
    ...section(
      'Never reached',
      walked.flatMap(([name, { moments, seeds: ran }]) => {
        const missing = Object.keys(moments).filter((each) => moments[each] === 0)
        return ran < MOMENTS_AFTER_SEEDS || missing.length === 0 ? [] : [`- ${name}: ${missing.join(', ')}`]
      }),
    ),
    ...section('Without time for a seed', unreached.length === 0 ? [] : [unreached.join(', ')]),
    '## Seeds',
    [
      '| simulation | seeds | failed | CPU |',
      '|---|---|---|---|',
      ...walked.map(
        ([name, { seeds: ran, failed, cpuMs }]) =>
          `| ${name} | ${ran} | ${failed} | ${Math.round(cpuMs / 1_000)} s |`,
      ),
    ].join('\n'),
  ]
    .join('\n\n')
    .concat('\n')
}

const section = (title: string, lines: readonly string[]): string[] =>
  lines.length === 0 ? [] : [`## ${title}`, lines.join('\n')]

const firstLine = (text: string): string => text.split('\n')[0] ?? ''

function described({ subject, seed, why, again, smaller }: Fault): string {
  const small = smaller === undefined ? '' : `\n  smaller: ${smaller.what}: \`${smaller.again}\``
  return `- **${subject}**, seed ${seed}: ${firstLine(why)}\n  again: \`${again}\`${small}`
}
