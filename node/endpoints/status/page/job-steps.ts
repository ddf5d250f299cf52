/** How far a job is, in the same words on the page and on the command line. */
import type { JobView } from '../../../rpc/views.ts'

type Counts = Pick<JobView, 'doneBytes' | 'totalBytes'>
type Progress = Counts & Pick<JobView, 'kind' | 'phase' | 'step'>

/** The steps of a move are parts of one whole. Those of other jobs each go over the whole image. */
export const shownOf = (job: Progress): Counts => (job.kind === 'move' ? job : (job.step ?? job))

/** Rounded down, and 100 only when the job is done. */
export function percentDone(job: Progress): number {
  const { doneBytes, totalBytes } = shownOf(job)
  const percent = totalBytes === 0 ? 0 : Math.floor((100 * doneBytes) / totalBytes)
  return job.phase === 'done' ? 100 : Math.min(99, percent)
}

/** `memory`, `changes (round 3, disk 1)` */
export function stepName({ disk, name, round = 1 }: NonNullable<JobView['step']>): string {
  const which = [round > 1 && `round ${round}`, disk !== undefined && `disk ${disk}`].filter(Boolean)
  return which.length === 0 ? name : `${name} (${which.join(', ')})`
}
