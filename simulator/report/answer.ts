/** Phrases the result of a study in sentences, and has the wording that the HTML report and the terminal report share. */
import { many } from '../../node/base/phrases.ts'
import { shellLine } from '../../protocols/wording/shell-quoting.ts'
import { type Measure, medianOf, type StudyResult, worstOf } from '../study/result.ts'
import { upper } from './curves.ts'
import { figure, type Scale, scaleOf, withUnit } from './figures.ts'

/** The one-line summary of a measure over all runs. */
export type Summary = {
  readonly label: string
  readonly scale: Scale
  /** The median and the worst value, formatted with their units. */
  readonly median: string
  readonly worst: string
  /** The number of runs that ended before the measured event happened. */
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

/** The number of measures that a report's summary names, the most important first. A reader would not keep more in mind. */
const ANSWERED = 3

/** Returns the study's answer as full sentences, the most important first. */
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

/** Describes the size of the network, for example as `40 sites, 120 peers, 300 VMs`. */
export const networkOf = ({ network: { peers, sites, vms } }: StudyResult): string =>
  [many(sites, 'site'), many(peers, 'peer'), many(vms, 'VM')].join(', ')

/** Describes the runs, for example as `20 runs with seeds 1 to 20`. */
export function runsOf({ firstSeed, seeds, wanted }: StudyResult): string {
  const range = seeds > 1 ? `seeds ${firstSeed} to ${firstSeed + seeds - 1}` : `seed ${firstSeed}`
  return `${seeds < wanted ? `${seeds} of ${wanted} runs` : many(seeds, 'run')} with ${range}`
}

/** Describes the version, for example as `Godwit 0.1.0, commit 1a2b3c4`. */
export const versionOf = ({ commit, version }: StudyResult): string =>
  `Godwit ${version}${commit === '' ? '' : `, commit ${commit}`}`

/** Returns the command that reproduces the study's figures. */
export function commandOf({ files, firstSeed, network, question, seeds, target }: StudyResult): string {
  const [plan] = files
  const input = plan === undefined ? ['--peers', String(network.peers)] : [plan.name]
  return shellLine(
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
  )
}

/** Says how many runs agree, for example `in 18 of 20 runs`. The text is empty for a study with a single run. */
export const agreement = (agreeing: number, { seeds }: StudyResult): string =>
  seeds === 1 ? '' : agreeing === seeds ? `in all ${figure(seeds)} runs` : `in ${agreeing} of ${seeds} runs`

/** The assumptions that hold for every study. The limits of one particular study are listed among its checks. */
export const ASSUMPTIONS: readonly string[] = [
  'Each peer runs the code of Godwit itself. Network, disks, clocks and guests are simulated.',
  'All peers of a site share its uplink. A lost packet delays what follows it, as with TCP.',
  'The uplinks carry the traffic of Godwit only, not that of guests and other programs.',
  'Each run draws its own delays and losses, within the limits of the input. Its seed repeats it exactly.',
]
