/** The form of a row of parts.ts. */
import type { z } from 'zod'
import { describeFailure } from '../../../protocols/errors.ts'
import { refuse } from '../../../protocols/outcome.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { attempt, type Routine, sleep } from '../../base/routine.ts'
import type { Params } from '../../rpc/operations.ts'
import type { RestoreStep } from '../../rpc/operations/setups.ts'
import type { Context } from './context.ts'
import type { SavedSetup } from './saved-setup.ts'

const LOOK_MS = 500

/** A step stands for one thing of a set-up. `run` brings it back, and may return a note. Only a step whose action is `restore` has it. */
export type Step = RestoreStep & { readonly run?: () => Routine<string | void> }

export type Restoring = Pick<Params<'setup.restore'>, 'atMs' | 'laptopKeys' | 'path'> & {
  readonly setup: SavedSetup
  /** The backups in the repository up to the chosen time, the oldest first. */
  readonly backups: readonly Backup[]
  readonly isNewMesh: boolean
}

type Definition<T> = {
  /** Whether the VMs need the part, or the part needs the VMs. */
  readonly phase: 'before' | 'after'
  readonly shape: z.ZodType<T>
  /** Returns the part's state. It must hold no secret, and must not change unless an operator has changed something. */
  capture(context: Context): T
  /** Compares the saved state with the mesh. What the mesh has wins, so a restore can be repeated. */
  steps(context: Context, saved: T, restoring: Restoring): Step[] | Routine<Step[]>
}

export type Part = Definition<unknown>

export const part = <T>(definition: Definition<T>): Part => definition

export const kept = (kind: string, name: string, note = ''): Step => ({ kind, name, action: 'keep', note })

export const lost = (kind: string, name: string, note: string): Step => ({ kind, name, action: 'lost', note })

export const toRestore = (kind: string, name: string, note: string, run: NonNullable<Step['run']>): Step => ({
  kind,
  name,
  action: 'restore',
  note,
  run,
})

/** Makes the step of something that only the owner can bring back, with the command in `note`. */
export const byHand = (kind: string, name: string, note: string): Step => ({
  kind,
  name,
  action: 'by hand',
  note,
})

/** Waits for a job of this peer that reads a backup. The job bounds its own waits. */
export function* untilRestored({ jobs }: Context, job: string): Routine {
  while (jobs.get(job)?.state === 'running') yield* sleep(LOOK_MS)
  const { error = '', state } = jobs.get(job) ?? {}
  if (state !== 'done') refuse({ code: 'USAGE', why: `job ${job} has not restored it: ${error}` })
}

/** Runs the steps that restore something, one after another, and returns how each has ended. */
export function* carryOut(steps: readonly Step[]): Routine<RestoreStep[]> {
  const results: RestoreStep[] = []
  for (const { run, ...step } of steps) {
    if (run === undefined) continue
    const outcome = yield* attempt(run())
    if (outcome.ok) results.push({ ...step, action: 'restored', note: outcome.value ?? step.note })
    else results.push({ ...step, action: 'failed', note: describeFailure(outcome.failure) })
  }
  return results
}
