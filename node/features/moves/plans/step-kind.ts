/** Defines the interface that each kind of plan step implements. plan-runner.ts has the table of kinds. */
import type { Failure } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { STEP_TEXT_MAX } from '../../../../protocols/limits.ts'
import type { Routine } from '../../../base/routine.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import type { Plan, Step } from '../../../state/plans.ts'
import { clippedJson } from '../../../toolkit/jobs/job-records.ts'
import { endOf } from '../../../toolkit/jobs/jobs.ts'
import type { JobView } from '../../../rpc/views.ts'

export type Asker = Pick<Rpc, 'call' | 'callLocal'>

export type Scene = { readonly rpc: Asker; readonly plan: Plan; readonly step: Step }

export type Measured = { readonly atOnce: number; readonly forecast?: object }

export type StepKind = {
  /** Set if the step's job is in the site's log, so that the step's peer need not answer. */
  readonly isLogged?: true
  /**
   * Finds the peer that runs the job of a plan's step, or returns `undefined` if nothing is left to do. By default this
   * is the peer that the step acts on (its subject).
   */
  locate?(scene: Scene): Routine<PeerId | undefined>
  /** Measures how many plan steps of this kind can run in parallel. By default they run one at a time. */
  measure?(scene: Scene, peer: PeerId): Routine<Measured>
  /** Starts the step's job. A repeated call starts no second job. `after` lists the jobs that must take effect first. */
  start(scene: Scene, after: string[]): Routine<{ job: string; warnings?: string[] | undefined }>
  /** Returns whether a failure is temporary, and ends when a peer, a link or a leader is back. */
  isPassing(failure: Pick<JobView, 'cause' | 'code'>): boolean
}

/** Serializes a value for a field of a plan's step. Returns an empty string if the JSON is too long. */
export function stepJson(value: unknown): string {
  const json = value === undefined ? '' : clippedJson(value, STEP_TEXT_MAX / 3)
  return json.length <= STEP_TEXT_MAX ? json : ''
}

/** Returns the fields of a step that has failed without starting a job. */
export function refused(failure: Failure): Pick<Step, 'code' | 'error' | 'refusal' | 'state'> {
  const { code, error } = endOf(failure)
  return { state: 'failed', code, error: error.slice(0, STEP_TEXT_MAX), refusal: stepJson(failure) }
}
