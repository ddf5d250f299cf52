/** Parses and validates a study.json, which may be damaged or may come from another program. */
import { GodwitError } from '../../protocols/errors.ts'
import { integer, list, number, oneOf, optional, record, type Shape, text } from '../../protocols/shape.ts'
import type { StudyResult } from '../study/result.ts'

const ANY = number(-Number.MAX_VALUE, Number.MAX_VALUE)
const COUNT = integer(0, Number.MAX_SAFE_INTEGER)
/** The bound on every list and text. It is generous, and only keeps a damaged file from being taken for a report. */
const MANY = 10_000_000
const TEXT = text(MANY, 0)

const orNull =
  <T>(shape: Shape<T>): Shape<T | null> =>
  (value, at, level) =>
    value === null ? null : shape(value, at, level)

/** The shape of `format`, which accepts anything because `parseStudy` checks that field first. */
const ONE: Shape<1> = () => 1

const STUDY = record({
  format: ONE,
  question: TEXT,
  title: TEXT,
  target: optional(TEXT),
  version: TEXT,
  commit: TEXT,
  files: list(record({ name: TEXT, text: TEXT }), MANY),
  network: record({ sites: COUNT, peers: COUNT, vms: COUNT }),
  firstSeed: COUNT,
  seeds: COUNT,
  wanted: COUNT,
  virtualSeconds: ANY,
  cpuSeconds: ANY,
  measures: list(
    record({
      key: TEXT,
      label: TEXT,
      unit: oneOf('s', 'kbit/s', 'MB', '%', ''),
      better: oneOf('less', 'more', 'neither'),
      values: list(orNull(ANY), MANY),
    }),
    MANY,
  ),
  findings: list(record({ text: TEXT, seeds: COUNT }), MANY),
  checks: list(record({ name: TEXT, state: oneOf('held', 'failed', 'not checked'), why: TEXT }), MANY),
  shownSeed: COUNT,
  moments: list(record({ atS: ANY, text: TEXT }), MANY),
  series: list(
    record({ group: TEXT, name: TEXT, unit: TEXT, stepS: ANY, values: list(orNull(ANY), MANY) }),
    MANY,
  ),
})

/**
 * Parses the text of a study.json. Throws USAGE with the reason in one sentence.
 * @param path The file's path, for error messages.
 */
export function parseStudy(json: string, path: string): StudyResult {
  let value: unknown
  try {
    value = JSON.parse(json)
  } catch {
    return refuse(`${path} is damaged: it is not JSON`)
  }
  const format = (value as { format?: unknown } | null)?.format
  if (typeof format !== 'number') return refuse(`${path} is not a report of godwit sim`)
  if (format !== 1) return refuse(`${path} has format ${format}, and this version of Godwit reads format 1`)
  try {
    return STUDY(value, 'it')
  } catch (error) {
    if (!(error instanceof GodwitError)) throw error
    const { failure } = error
    const where =
      failure.code === 'FRAME_INVALID' ? `${failure.at} is not ${failure.expected}` : error.message
    return refuse(`${path} is damaged, or not a report of godwit sim: ${where}`)
  }
}

const refuse = (why: string): never => {
  throw new GodwitError({ code: 'USAGE', why })
}
