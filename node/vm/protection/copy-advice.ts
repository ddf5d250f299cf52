/** Describes the state of a VM's synchronous copy, for the CLI, the status page and the list of problems. */
import type { CopyMark } from '../mark-types.ts'
import { because, type Reason } from '../../../protocols/causes.ts'
import { spelled, type Words } from '../../../protocols/wording/phrases.ts'

/** Describes a synchronous copy in a few words, such as `armed, copy on b`. */
export function describeCopy({ at, cause, isAutomatic, since, state, why }: CopyMark): string {
  const on = at === '' ? '' : ` on ${at}`
  if (state === 'armed') return why === '' ? `armed, copy${on}` : `armed: ${why}`
  if (state === 'in-sync') return `not armed, in sync${on}: ${why}`
  // `disarming` is normal at first: each planned end of a synchronous copy passes through this state while the guest
  // runs.
  if (state === 'disarming') return `${since === undefined ? 'being disarmed' : 'waits'}: ${why}`
  const behind = {
    off: 'no copy in sync',
    'catching-up': `catching up${on}`,
    'out-of-sync': `out of sync${on}`,
  }
  const isRepeated = cause?.code === 'catching-up'
  return `${isAutomatic === true ? 'not armed, ' : ''}${behind[state]}${why === '' || isRepeated ? '' : `: ${why}`}`
}

export const isInSync = (copy: CopyMark | undefined): boolean =>
  copy?.state === 'in-sync' || copy?.state === 'armed'

/**
 * Returns the state of the VM's synchronous copy, if it has been a problem for more than a few seconds and the VM
 * should run.
 */
export const copyFaultOf = (vm: {
  readonly copy?: CopyMark | undefined
  readonly wanted: string
}): CopyMark['state'] | undefined =>
  vm.wanted === 'running' && vm.copy?.since !== undefined ? vm.copy.state : undefined

export const ADD_WITNESS =
  'Add a witness: godwit join --witness on a small machine of its LAN, or godwit site witness for a peer of another site.'

/**
 * Returns the reason that follows the name of a host that cannot start the VM. Some reasons are whole sentences, and
 * the others get "it" as their subject.
 */
export function cannotStart({ cause, why }: Reason<Words>): Reason {
  const text = spelled(why)
  const subject = /^(has|is|lacks|cannot|runs|does) /.test(text) ? 'it ' : ''
  return because(cause.code === 'other' ? 'host-lacks' : cause, `cannot start it: ${subject}${text}`)
}
