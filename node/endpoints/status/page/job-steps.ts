/** Describes a job's progress, in the same words on the status page and on the command line. */
import type { JobView } from '../../../rpc/views.ts'

type Counts = Pick<JobView, 'doneBytes' | 'totalBytes'>
type Progress = Counts & Pick<JobView, 'kind' | 'phase' | 'step'>

/** The phases of a move (docs/internals/design.md, section 8), as an operator sees them. */
export const STAGES: readonly (readonly [title: string, phases: Readonly<Record<string, string>>])[] = [
  [
    'Reserve',
    {
      starting: 'asking the destination',
      reserving: 'reserving room',
      intending: 'recording the move',
      marking: 'recording the move',
    },
  ],
  [
    'Copy while it runs',
    {
      seeding: 'comparing disks',
      seeded: 'comparing disks',
      updating: 'collecting changes',
      waiting: 'waiting for its turn',
      readying: 'preparing the destination',
      copying: 'sending memory',
    },
  ],
  [
    'Stop, send the rest',
    {
      stopping: 'shutting the guest down',
      capturing: 'collecting the last changes',
      promising: 'handing over',
      offering: 'handing over',
      fetching: 'receiving the last changes',
      preparing: 'preparing its disks',
      taking: 'handing over',
    },
  ],
  ['Start there', { taken: 'starting there', checking: 'checking the guest' }],
]

/** The descriptions of the phases in which a move is stalled or being rolled back. */
const SETBACKS: Readonly<Record<string, string>> = {
  cancelling: 'cancelling',
  uncertain: 'waiting to hear whether the destination has it',
  returning: 'moving back',
}

/** The descriptions of a move's transfer steps. */
const STEPS: Readonly<Record<string, string>> = {
  base: 'sending its image',
  disks: 'sending disks',
  changes: 'sending changes',
  memory: 'sending memory',
  reading: 'reading its disks',
  writing: 'writing its disks there',
}

/** Returns the index in STAGES of a job's phase, or -1 if the phase belongs to no stage. */
export const stageOf = ({ phase }: Pick<JobView, 'phase'>): number =>
  STAGES.findIndex(([, phases]) => Object.hasOwn(phases, phase))

/** Describes what a move is currently doing, such as `sending memory (round 2)`. */
export function moveActivity(job: Pick<JobView, 'phase' | 'step'>): string {
  const { phase, step } = job
  if (step) return stepName({ ...step, name: STEPS[step.name] ?? step.name })
  return STAGES[stageOf(job)]?.[1][phase] ?? SETBACKS[phase] ?? phase
}

/**
 * Returns the byte counts to display, which are those of the current step. The bytes of a whole move say nothing about
 * its duration, because zeros and known data take no time.
 */
export const shownOf = (job: Progress): Counts =>
  job.step ??
  (job.kind === 'move' && job.step === null && job.phase !== 'done' ? { doneBytes: 0, totalBytes: 0 } : job)

/** Returns a job's progress in percent, rounded down. It is 100 only when the job is done. */
export function percentDone(job: Progress): number {
  const { doneBytes, totalBytes } = shownOf(job)
  const percent = totalBytes === 0 ? 0 : Math.floor((100 * doneBytes) / totalBytes)
  return job.phase === 'done' ? 100 : Math.min(99, percent)
}

/** Returns the display name of a step, such as `memory` or `changes (round 3, disk 1)`. */
export function stepName({ disk, name, round = 1 }: NonNullable<JobView['step']>): string {
  const which = [round > 1 && `round ${round}`, disk !== undefined && `disk ${disk}`].filter(Boolean)
  return which.length === 0 ? name : `${name} (${which.join(', ')})`
}
