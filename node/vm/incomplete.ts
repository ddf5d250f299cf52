/** Describes a VM that has started early, and whose disks are still being downloaded. */
import { humanBytes, span } from '../../protocols/wording/amounts.ts'
import type { IncompleteMark } from './mark-types.ts'

/** Returns the share that has arrived. It is rounded down, so that an incomplete VM never shows 100%. */
const percentComplete = ({ doneBytes, totalBytes }: IncompleteMark): number =>
  Math.min(99, Math.floor((100 * doneBytes) / Math.max(1, totalBytes)))

const PROGRESS_STEP_PERCENT = 5

/**
 * Returns the progress in coarse steps. Other sites learn of each step at once, because they would otherwise show its
 * first figure for hours.
 */
export function progressStep(mark: IncompleteMark): unknown[] {
  const step = Math.floor(percentComplete(mark) / PROGRESS_STEP_PERCENT)
  // The first estimate of the time that is left is rough, so it counts whenever it has doubled or halved.
  return [step, Math.round(Math.log2(mark.leftMs ?? 1)), 'stalled' in mark, mark.isFull]
}

/** Returns a text such as `12% of its data is here, 17.6 GiB to come in about 2 h`. */
export function describeIncomplete(mark: IncompleteMark): string {
  const { doneBytes, leftMs, stalled, totalBytes } = mark
  const text = `${percentComplete(mark)}% of its data is here, ${humanBytes(totalBytes - doneBytes)} to come`
  if (stalled !== undefined) return `${text}, but ${stalled}`
  return leftMs === undefined ? text : `${text} in about ${span(leftMs, 'rough')}`
}
