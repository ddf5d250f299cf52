/**
 * A VM that is barred stays off until an operator lifts the bar. A grant counts only within one mesh, so the bar is
 * what keeps a VM that was transferred to another mesh from running twice. The key `barred` is in the grant on the
 * host's disk, so it holds without a leader and after a power cut.
 */
import type { Failure } from '../../protocols/errors.ts'
import type { NewSpec } from './spec/spec.ts'
import { because, type Reason } from '../../protocols/causes.ts'

export const whyBarred = ({ barred }: Pick<NewSpec, 'barred'>): Reason | undefined =>
  barred === undefined ? undefined : because('barred', `it is barred from starting: ${barred}`)

/**
 * Returns the failure with which a barred VM refuses to start.
 * @param vm The VM's name as it is typed in a command.
 */
export const refusalToStart = (vm: string, { barred }: Pick<NewSpec, 'barred'>): Failure | undefined =>
  barred === undefined ? undefined : { code: 'VM_BARRED', vm, why: barred }
