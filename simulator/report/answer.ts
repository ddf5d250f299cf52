/** The answer in sentences, and the words that the report on a page and that in a terminal share. */
import { shellWords } from '../../node/endpoints/status/page/markup.ts'
import { many } from '../../node/endpoints/status/page/phrases.ts'
import { type Measure, medianOf, type StudyResult, worstOf } from '../study/result.ts'
import { upper } from './curves.ts'
import { figure, type Scale, scaleOf, withUnit } from './figures.ts'

/** What a measure says in one line. */
export type Summary = {
  readonly label: string
  readonly scale: Scale
  /** With their units. */
  readonly median: string
  readonly worst: string
  /** Runs in which it did not happen before their end. */
  readonly missing: number
}

export const NEVER = 'not reached'

export function summaryOf(measure: Measure): Summary {
  const scale = scaleOf(measure.unit, measure.values)
  const say = (value: number | null): string => (value === null ? NEVER : withUnit(value, scale))
  return {
    label: measure.label,
    scale,
    median: say(medianOf(measure)),
    worst: say(worstOf(measure)),
    missing: measure.values.filter((value) => value === null).length,
  }
}

/** How many of the most important measures the answer names: more are not kept in mind. */
const ANSWERED = 3

/** Full sentences, the most important first. */
export const answerOf = ({ measures }: StudyResult): string[] => measures.slice(0, ANSWERED).map(sentenceOf)

function sentenceOf(measure: Measure): string {
  const { median, missing, worst } = summaryOf(measure)
  const runs = measure.values.length
  const [, event] = /^until (.+)$/.exec(measure.label) ?? []
  const isTime = measure.unit === 's' && event !== undefined
  if (median === NEVER) {
    const where =
      runs === 1 ? 'In this run' : missing === runs ? `In all ${runs} runs` : `In ${missing} of ${runs} runs`
    return `${where} this was not reached: ${isTime ? event : measure.label}.`
  }
  const begin = isTime ? `It takes ${median} ${measure.label}` : `${upper(measure.label)}: ${median}`
  if (missing > 0) return `${begin}; in ${missing} of ${runs} runs this was not reached.`
  if (runs === 1) return `${begin}.`
  if (isTime && worstOf(measure) === 0) return `It takes no time ${measure.label}, in any of ${runs} runs.`
  if (median === worst) return `${begin}, and no worse in any of ${runs} runs.`
  return `${begin}, and ${worst} ${measure.better === 'neither' ? 'at most' : `in the worst of ${runs} runs`}.`
}

/** `40 sites, 120 peers, 300 VMs` */
export const networkOf = ({ network: { peers, sites, vms } }: StudyResult): string =>
  [many(sites, 'site'), many(peers, 'peer'), many(vms, 'VM')].join(', ')

/** `20 runs with seeds 1 to 20` */
export function runsOf({ firstSeed, seeds, wanted }: StudyResult): string {
  const range = seeds > 1 ? `seeds ${firstSeed} to ${firstSeed + seeds - 1}` : `seed ${firstSeed}`
  return `${seeds < wanted ? `${seeds} of ${wanted} runs` : many(seeds, 'run')} with ${range}`
}

/** `Godwit 0.1.0, commit 1a2b3c4` */
export const versionOf = ({ commit, version }: StudyResult): string =>
  `Godwit ${version}${commit === '' ? '' : `, commit ${commit}`}`

/** What to type to get the same figures again. */
export function commandOf({ files, firstSeed, network, question, seeds, target }: StudyResult): string {
  const [plan] = files
  const input = plan === undefined ? ['--peers', String(network.peers)] : [plan.name]
  return shellWords([
    'godwit',
    'sim',
    'run',
    question,
    ...input,
    ...(target === undefined ? [] : ['--target', target]),
    '--seeds',
    String(seeds),
    '--seed',
    String(firstSeed),
  ])
}

/** `in 18 of 20 runs`; empty when all agree and there is nothing to weigh. */
export const agreement = (agreeing: number, { seeds }: StudyResult): string =>
  seeds === 1 ? '' : agreeing === seeds ? `in all ${figure(seeds)} runs` : `in ${agreeing} of ${seeds} runs`

/** Holds for every question. What one question leaves out is among its checks. */
export const ASSUMPTIONS: readonly string[] = [
  'Each peer runs the code of Godwit itself. Network, disks, clocks and guests are simulated.',
  'All peers of a site share its uplink. A lost packet delays what follows it, as with TCP.',
  'The uplinks carry the traffic of Godwit only, not that of guests and other programs.',
  'Each run draws its own delays and losses, within the limits of the input. Its seed repeats it exactly.',
]
