/** Describes a VM that has started early, and whose disks are still being downloaded. */
import { humanBytes, span } from '../../protocols/amounts.ts'
import type { IncompleteMark } from './vm-marks.ts'

/** Returns the share that has arrived. It is rounded down, so that an incomplete VM never shows 100%. */
export const percentComplete = ({ doneBytes, totalBytes }: IncompleteMark): number =>
  Math.min(99, Math.floor((100 * doneBytes) / Math.max(1, totalBytes)))

/** Returns a text such as `12% of its data is here, 17.6 GiB to come in about 2 h`. */
export function describeIncomplete(mark: IncompleteMark): string {
  const { doneBytes, leftMs, stalled, totalBytes } = mark
  const text = `${percentComplete(mark)}% of its data is here, ${humanBytes(totalBytes - doneBytes)} to come`
  if (stalled !== undefined) return `${text}, but ${stalled}`
  return leftMs === undefined ? text : `${text} in about ${span(leftMs, 'rough')}`
}
