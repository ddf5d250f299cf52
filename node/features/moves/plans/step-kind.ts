/** What a kind of step does. plan-runner.ts has the table of kinds. */
import type { Failure } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { STEP_TEXT_MAX } from '../../../../protocols/limits.ts'
import type { Routine } from '../../../base/routine.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import type { Plan, Step } from '../../../state/plans.ts'
import { clippedJson } from '../../../toolkit/jobs/job-records.ts'
import { type End, endOf } from '../../../toolkit/jobs/jobs.ts'

export type Asker = Pick<Rpc, 'call' | 'callLocal'>

export type Scene = { readonly rpc: Asker; readonly plan: Plan; readonly step: Step }

export type Measured = { readonly atOnce: number; readonly forecast?: object }

export type StepKind = {
  /** Its job is in the site's log, so its peer need not answer. */
  readonly isLogged?: true
  /** Finds the peer that runs the job of the step; undefined if nothing is left to do. By default that is the step's subject. */
  locate?(scene: Scene): Routine<PeerId | undefined>
  /** By default one such step runs at a time. */
  measure?(scene: Scene, peer: PeerId): Routine<Measured>
  /** A repeated call starts no second job. `after`: jobs that take effect first. */
  start(scene: Scene, after: string[]): Routine<{ job: string; warnings?: string[] | undefined }>
  /** Whether the failure passes when a peer, a link or a leader is back. */
  isPassing(failure: Pick<End, 'code' | 'error'>): boolean
}

/** For a field of a step. Empty when it is too long. */
export function stepJson(value: unknown): string {
  const json = value === undefined ? '' : clippedJson(value, STEP_TEXT_MAX / 3)
  return json.length <= STEP_TEXT_MAX ? json : ''
}

/** The fields of a step that ends without a job. */
export function refused(failure: Failure): Pick<Step, 'code' | 'error' | 'refusal' | 'state'> {
  const { code, error } = endOf(failure)
  return { state: 'failed', code, error: error.slice(0, STEP_TEXT_MAX), refusal: stepJson(failure) }
}
