/**
 * Prints the progress of a job to stderr: a line that is redrawn on a terminal, else up to one line a second (JSON with `-o jsonl`).
 * Byte counts never decrease, even if answers arrive out of order.
 */
import { humanBytes, span } from '../../../protocols/wording/amounts.ts'
import { SCHEMA } from '../../endpoints/control/envelope.ts'
import type { JobView } from '../../rpc/views.ts'
import { moveActivity, percentDone, shownOf, stageOf, STAGES } from '../../endpoints/status/page/job-steps.ts'
import { clean, jsonText } from '../../base/text.ts'
import { humanDuration, humanRange } from './human.ts'
import type { Io } from '../invocation.ts'
import { many } from '../../base/phrases.ts'

const LINE_MS = 1_000

export type Progress = { show(job: JobView): void; end(): void }

export function progress(
  { io, output }: { readonly io: Io; readonly output: { readonly format: string } },
  quiet: boolean,
): Progress {
  let best: JobView | undefined
  let shownMs = Number.NEGATIVE_INFINITY
  let shown = ''
  let drawn = false
  const json = output.format === 'jsonl'
  const redraw = io.stderrTty && !json
  const put = (text: string): void => {
    io.err(redraw ? `\r\u001b[K${text.slice(0, Math.max(20, io.columns - 1))}` : `${text}\n`)
    drawn = redraw
  }
  return {
    show(job) {
      best = onward(best, job)
      if (quiet) return
      const nowMs = io.nowMs()
      if (!redraw && nowMs - shownMs < LINE_MS) return
      const text = json ? jsonLine(best) : line(best, nowMs)
      if (text === shown) return
      put(text)
      shown = text
      shownMs = nowMs
    },
    end() {
      if (drawn) io.err('\r\u001b[K')
      drawn = false
    },
  }
}

/** Returns the job's newer state, with byte counts that do not decrease. */
function onward(before: JobView | undefined, now: JobView): JobView {
  if (before === undefined) return now
  const most = (key: 'doneBytes' | 'totalBytes' | 'wireBytes'): number => Math.max(before[key], now[key])
  return {
    ...now,
    doneBytes: most('doneBytes'),
    totalBytes: most('totalBytes'),
    wireBytes: most('wireBytes'),
  }
}

function line(job: JobView, nowMs: number): string {
  const { bytesPerSecond, etaSeconds, kind, phase, sources, subject, waitsFor, wireBytes } = job
  const { expectedStandstillMs: expected } = job
  // The progress line for a used-up traffic budget omits all figures, so that the suggested command fits on a terminal.
  const { waitsForBudget: spent } = job
  if (spent) return clean(`${subject} waits: monthly budget used up; to go on: godwit site overdraw ${spent}`)
  const parts = [kind === 'move' ? moveHeading(job) : `${kind} ${subject}: ${phase}`]
  if (job.steps !== undefined) parts.push(job.result['steps'] ?? '')
  if (waitsFor) parts.push(`waits for ${waitsFor}`)
  if (job.windowOpensAt) parts.push(`changes hosts at ${windowOf(job, nowMs)}`)
  const shown = shownOf(job)
  const share = shown.totalBytes > 0 && kind !== 'move' ? ` (${percentDone(job)}%)` : ''
  if (shown.doneBytes + shown.totalBytes > 0) parts.push(`${amountOf(shown)}${share}`)
  if (bytesPerSecond > 0) parts.push(`${humanBytes(bytesPerSecond)}/s`)
  if (etaSeconds !== null && etaSeconds > 0) parts.push(`${humanDuration(etaSeconds * 1_000)} left`)
  if (typeof expected === 'number')
    parts.push(`expected downtime ${humanRange(job.standstillRangeMs, expected, span)}`)
  if (wireBytes > 0) parts.push(`${humanBytes(wireBytes)} on the wire`)
  if (sources > 0) parts.push(many(sources, 'source'))
  return clean(parts.join(', '))
}

function moveHeading(job: JobView): string {
  const stage = stageOf(job)
  return `move ${job.subject}${stage < 0 ? '' : ` [${stage + 1}/${STAGES.length}]`}: ${moveActivity(job)}`
}

export const amountOf = ({ doneBytes, totalBytes }: Pick<JobView, 'doneBytes' | 'totalBytes'>): string =>
  totalBytes === 0 ? humanBytes(doneBytes) : `${humanBytes(doneBytes)} of ${humanBytes(totalBytes)}`

/** Formats the cutover window of a move, or returns an empty string if the move has none. */
export function windowOf({ window = '', windowOpensAt }: JobView, nowMs: number): string {
  return windowOpensAt
    ? `${window}, which begins in ${humanDuration(Math.max(0, Date.parse(windowOpensAt) - nowMs))}`
    : window
}

const jsonLine = (job: JobView): string => jsonText({ schema: SCHEMA, kind: 'progress', item: job })
