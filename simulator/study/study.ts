/** Combines the answers that all simulated seeds gave to a study's question into the result from which reports are made. */
import { VERSION } from '../../node/base/version.ts'
import { MEASURES } from './measures.ts'
import { measuresOf, type Question } from './question.ts'
import { type Measure, medianOf, type StudyResult } from './result.ts'
import type { SeedAnswer, StudyJob } from './seed.ts'

/** The most findings in a result. Without a limit, rare variants of one finding would bury the other findings. */
const FINDINGS_MAX = 12

export function resultOf(
  question: Question,
  { firstSeed, plan, seeds: wanted, target }: StudyJob,
  origin: Pick<StudyResult, 'commit' | 'files'>,
  finished: readonly SeedAnswer[],
): StudyResult {
  const answers = finished.toSorted((a, b) => a.seed - b.seed)
  const measures = measuresOf(question, plan).map((key): Measure => ({
    key,
    ...MEASURES[key],
    values: answers.map((each) => each.measures[key] ?? null),
  }))
  const [first] = measures
  const median = first === undefined ? null : medianOf(first)
  const shown = answers.find((_, at) => first?.values[at] === median) ?? answers[0]
  return {
    format: 1,
    question: question.name,
    title: question.title,
    ...(target !== undefined && { target }),
    version: VERSION,
    ...origin,
    network: {
      sites: plan.sites.length,
      peers: plan.sites.reduce((sum, { peers }) => sum + peers, 0),
      vms: plan.vms.length,
    },
    firstSeed,
    seeds: answers.length,
    wanted,
    virtualSeconds: Math.round(sum(answers.map(({ virtualMs }) => virtualMs)) / 1_000),
    cpuSeconds: Math.round(sum(answers.map(({ cpuMs }) => cpuMs)) / 100) / 10,
    measures,
    findings: commonFindings(answers, shown),
    checks: allChecks(answers),
    shownSeed: shown?.seed ?? firstSeed,
    moments: shown?.moments ?? [],
    series: shown?.series ?? [],
  }
}

/**
 * Merges the findings of all seeds, and counts the seeds that agree. The findings of the seed that the report shows in
 * detail come first, in their order.
 */
function commonFindings(
  answers: readonly SeedAnswer[],
  shown: SeedAnswer | undefined,
): StudyResult['findings'] {
  const found = new Map((shown?.findings ?? []).map(({ key, text }) => [key, { text, seeds: 0 }]))
  for (const { findings } of answers)
    for (const [key, text] of new Map(findings.map((each) => [each.key, each.text])))
      found.set(key, { text: found.get(key)?.text ?? text, seeds: (found.get(key)?.seeds ?? 0) + 1 })
  return [...found.values()].slice(0, FINDINGS_MAX)
}

/**
 * Merges the checks of all seeds. A check has failed if it failed in any seed, and has held only if it held in all
 * seeds.
 */
function allChecks(answers: readonly SeedAnswer[]): StudyResult['checks'] {
  const names = [...new Set(answers.flatMap(({ checks }) => checks.map(({ name }) => name)))]
  return names.map((name) => {
    const all = answers.flatMap(({ checks, seed }) =>
      checks.flatMap((check) => (check.name === name ? [{ ...check, seed }] : [])),
    )
    const failed = all.find(({ state }) => state === 'failed')
    if (failed !== undefined) return { name, state: 'failed', why: `seed ${failed.seed}: ${failed.why}` }
    const open = all.find(({ state }) => state === 'not checked')
    return { name, state: open === undefined ? 'held' : 'not checked', why: open?.why ?? all[0]?.why ?? '' }
  })
}

const sum = (numbers: readonly number[]): number => numbers.reduce((all, each) => all + each, 0)
