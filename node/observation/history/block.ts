/**
 * A block is one record of the load history: the values of all subjects (the host and its VMs) over a period, as 32-bit
 * floats. Releases with different numbers of measures can read each other's blocks.
 */
import { codec } from '../../../protocols/codec.ts'
import { SITE_VMS_MAX } from '../../../protocols/limits.ts'
import { bytes, integer, list, record, text } from '../../../protocols/shape.ts'
import { MEASURES, type Subject, type Tier, type Values } from '../../rpc/history-tiers.ts'

/**
 * One record of the load history. For each host or VM, `series` has all time steps of the first measure, then all steps
 * of the second, and so on.
 */
export type Block = { readonly startMs: number; readonly series: Map<Subject, Float32Array> }

/**
 * The size limit of a stored block of the load history. A day of hourly values for all VMs that a site may have takes 3
 * MiB.
 */
const BLOCK_BYTES_MAX = 8 * 1024 ** 2
/** The most measures in a stored block of the load history. A block has the measures of the release that wrote it. */
const MEASURES_MAX = 64
const FLOAT_BYTES = 4

const stored = codec(
  'history',
  record({
    startMs: integer(0, 2 ** 53 - 1),
    measures: integer(1, MEASURES_MAX),
    subjects: list(text(64), SITE_VMS_MAX + 1),
    values: bytes(BLOCK_BYTES_MAX),
  }),
  BLOCK_BYTES_MAX,
)

export const newBlock = (startMs: number): Block => ({ startMs, series: new Map() })

const stepsOf = ({ blockMs, stepMs }: Tier): number => blockMs / stepMs

export function setValues(
  { series, startMs }: Block,
  tier: Tier,
  atMs: number,
  values: ReadonlyMap<Subject, Values>,
): void {
  const steps = stepsOf(tier)
  const step = (atMs - startMs) / tier.stepMs
  for (const [subject, given] of values) {
    const line = series.get(subject) ?? new Float32Array(MEASURES.length * steps).fill(Number.NaN)
    for (let at = 0; at < MEASURES.length; at++) line[at * steps + step] = given[at] ?? Number.NaN
    series.set(subject, line)
  }
}

/** Returns the load values at `atMs`, for the subjects (the host and its VMs) that have any at that time. */
export function valuesAt(block: Block, tier: Tier, atMs: number): Map<Subject, Values> {
  const steps = stepsOf(tier)
  const step = (atMs - block.startMs) / tier.stepMs
  const values = new Map<Subject, Values>()
  for (const [subject, line] of block.series) {
    const at = MEASURES.map((_, measure) => line[measure * steps + step] ?? Number.NaN)
    if (at.some((value) => !Number.isNaN(value))) values.set(subject, at)
  }
  return values
}

export function encodeBlock({ series, startMs }: Block): Uint8Array {
  const lines = [...series.values()]
  const values = new Uint8Array(lines.reduce((sum, line) => sum + line.byteLength, 0))
  let at = 0
  for (const line of lines) {
    values.set(new Uint8Array(line.buffer, line.byteOffset, line.byteLength), at)
    at += line.byteLength
  }
  return stored.encode({ startMs, measures: MEASURES.length, subjects: [...series.keys()], values })
}

/** Decodes a block. Returns undefined for a damaged block, because the rest of the history is still useful. */
export function decodeBlock(tier: Tier, value: Uint8Array): Block | undefined {
  const steps = stepsOf(tier)
  try {
    const { measures, startMs, subjects, values } = stored.decode(value)
    const length = measures * steps
    if (values.length !== subjects.length * length * FLOAT_BYTES) return undefined
    // Copy the bytes, because floats need an aligned buffer.
    const floats = new Float32Array(values.slice().buffer)
    const series = subjects.map((subject, at) => {
      const line = new Float32Array(MEASURES.length * steps).fill(Number.NaN)
      const known = floats.subarray(at * length, (at + 1) * length)
      line.set(known.subarray(0, line.length))
      return [subject, line] as const
    })
    return { startMs, series: new Map(series) }
  } catch {
    return undefined
  }
}
