/**
 * Compares two results of the same study. It finds the measures that differ by more than their spread over the seeds,
 * and the differences in the input.
 */
import { diff } from 'node:util'
import { GodwitError } from '../../protocols/errors.ts'
import { type Measure, medianOf, type StudyResult } from '../study/result.ts'
import { networkOf, NEVER, runsOf } from './answer.ts'
import { figure, type Scale, scaleOf, withUnit } from './figures.ts'
import { isClear } from './spread.ts'

/** One of the two compared reports. `name` is the path that the user typed, such as the report's folder. */
export type Side = { readonly name: string; readonly study: StudyResult }

export type Verdict = 'better' | 'worse' | 'other' | 'same' | 'unclear'

export type Compared = {
  readonly a: Measure
  readonly b: Measure
  readonly scale: Scale
  readonly medianA: string
  readonly medianB: string
  /**
   * The change of the median from report A to report B, with its unit. `share` is the same change as a percentage of A.
   * Both are empty if a side has no median, and `share` is also empty if A is 0.
   */
  readonly difference: string
  readonly share: string
  /** How the second report (B) compares with the first (A). */
  readonly verdict: Verdict
}

export type Comparison = {
  readonly a: Side
  readonly b: Side
  /** The result in sentences, with improvements first. */
  readonly answer: readonly string[]
  /** Caveats that a reader should know before trusting the figures. */
  readonly notes: readonly string[]
  readonly rows: readonly Compared[]
  readonly files: readonly ChangedFile[]
}

/**
 * An input file's changed lines, marked with `-` for A and `+` for B. `lines` is undefined if the file is too long to
 * compare.
 */
type ChangedFile = { readonly name: string; readonly lines: readonly string[] | undefined }

/**
 * Compares two reports, of which B is the newer report or the plan under discussion. Throws USAGE when they answer
 * different questions, because their figures would mean different things.
 */
export function compare(a: Side, b: Side): Comparison {
  if (a.study.question !== b.study.question)
    throw new GodwitError({
      code: 'USAGE',
      why: `${a.name} answers ${a.study.question}, ${b.name} answers ${b.study.question}: only answers to the same question can be compared`,
    })
  const rows = a.study.measures.flatMap((measure) => {
    const other = b.study.measures.find(({ key, unit }) => key === measure.key && unit === measure.unit)
    return other === undefined ? [] : [rowOf(measure, other)]
  })
  return {
    a,
    b,
    answer: answerOf(rows),
    notes: notesOf(a, b),
    rows,
    files: changesOf(a.study, b.study),
  }
}

function rowOf(a: Measure, b: Measure): Compared {
  const scale = scaleOf(a.unit, [...a.values, ...b.values])
  const medianA = medianOf(a)
  const medianB = medianOf(b)
  const say = (value: number | null): string => (value === null ? NEVER : withUnit(value, scale))
  return {
    a,
    b,
    scale,
    medianA: say(medianA),
    medianB: say(medianB),
    ...differenceOf(medianA, medianB, scale),
    verdict: verdictOf(a, b, medianA, medianB),
  }
}

function differenceOf(
  a: number | null,
  b: number | null,
  scale: Scale,
): Pick<Compared, 'difference' | 'share'> {
  if (a === null || b === null) return { difference: '', share: '' }
  if (a === b) return { difference: 'none', share: '' }
  const sign = b > a ? '+' : '-'
  return {
    difference: `${sign}${withUnit(Math.abs(b - a), scale)}`,
    share: a === 0 ? '' : `${sign}${figure(Math.round(Math.abs((b - a) / a) * 100))}\u00a0%`,
  }
}

function verdictOf(a: Measure, b: Measure, medianA: number | null, medianB: number | null): Verdict {
  if (JSON.stringify(a.values) === JSON.stringify(b.values)) return 'same'
  if (!isClear(a, b) || medianA === medianB) return 'unclear'
  if (a.better === 'neither') return 'other'
  if (medianA === null || medianB === null) return medianA === null ? 'better' : 'worse'
  return medianB > medianA === (a.better === 'more') ? 'better' : 'worse'
}

const SAID: readonly (readonly [Verdict, string])[] = [
  ['better', 'Better with B'],
  ['worse', 'Worse with B'],
  ['other', 'Different with B'],
]

function answerOf(rows: readonly Compared[]): string[] {
  if (rows.length === 0) return ['The two have no measure in common.']
  const sentences = SAID.flatMap(([wanted, begin]) =>
    rows
      .filter(({ verdict }) => verdict === wanted)
      .map(({ a, medianA, medianB }) => `${begin}: ${a.label}, ${medianB} instead of ${medianA}.`),
  )
  if (sentences.length > 0) return sentences
  return [
    rows.every(({ verdict }) => verdict === 'same')
      ? 'Both give the same figures.'
      : 'No measure differs by more than the spread over the seeds.',
  ]
}

/** The fewest runs that each report needs for a difference to be distinguishable from chance. */
const RUNS_MIN = 6

function notesOf(a: Side, b: Side): string[] {
  const one = a.study
  const other = b.study
  const sides = [
    { ...a, name: 'A' },
    { ...b, name: 'B' },
  ]
  const version = ({ commit, version }: StudyResult): string => [version, commit].filter(Boolean).join(' ')
  return [
    ...sides.flatMap(({ name, study }) =>
      study.checks
        .filter(({ state }) => state === 'failed')
        .map((check) => `${name}: a check failed, ${check.name}.`),
    ),
    networkOf(one) !== networkOf(other) &&
      `The networks differ: ${networkOf(one)}; then ${networkOf(other)}.`,
    version(one) !== version(other) && `The versions differ: ${version(one)}; then ${version(other)}.`,
    runsOf(one) !== runsOf(other) && `The runs differ: ${runsOf(one)}; then ${runsOf(other)}.`,
    Math.min(one.seeds, other.seeds) < RUNS_MIN &&
      `Fewer than ${RUNS_MIN} runs cannot show whether a difference is more than luck: use more --seeds.`,
    ...sides.flatMap(({ name, study }, at) =>
      study.measures
        .filter(
          ({ key, unit }) =>
            !sides[1 - at]?.study.measures.some((each) => each.key === key && each.unit === unit),
        )
        .map(({ label }) => `Only in ${name}: ${label}.`),
    ),
  ].filter((note) => note !== false)
}

/** The most lines of an input file that are compared. Comparing more takes seconds, and nobody reads the result. */
const LINES_MAX = 1_000

function changesOf(a: StudyResult, b: StudyResult): ChangedFile[] {
  // The first file of each report describes the network, so those two files are compared whatever their names are.
  const pairs = new Map([[a.files[0]?.name ?? '', b.files[0]]])
  for (const { name } of a.files.slice(1))
    pairs.set(
      name,
      b.files.find((file) => file.name === name),
    )
  const matched = new Set(pairs.values())
  return [
    ...a.files.flatMap((file) => changed(file, pairs.get(file.name))),
    ...b.files.filter((file) => !matched.has(file)).flatMap((file) => changed(undefined, file)),
  ]
}

type File = StudyResult['files'][number]

function changed(a: File | undefined, b: File | undefined): ChangedFile[] {
  const old = linesOf(a?.text ?? '')
  const next = linesOf(b?.text ?? '')
  if (old.join('\n') === next.join('\n')) return []
  const name = [...new Set([a?.name, b?.name])].filter((each) => each !== undefined).join(' and ')
  if (Math.max(old.length, next.length) > LINES_MAX) return [{ name, lines: undefined }]
  const lines = diff(next, old).filter(([kind]) => kind !== 0)
  return [{ name, lines: lines.map(([kind, line]) => `${kind === 1 ? '+' : '-'} ${line}`) }]
}

const linesOf = (text: string): string[] => (text === '' ? [] : text.trimEnd().split(/\r?\n/))
