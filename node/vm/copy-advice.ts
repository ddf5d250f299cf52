/** Describes the state of a VM's synchronous copy, for the CLI, the status page and the list of problems. */
import type { CopyMark } from './vm-marks.ts'

/** Describes a synchronous copy in a few words, such as `armed, copy on b`. */
export function describeCopy({ at, isAutomatic, since, state, why }: CopyMark): string {
  const on = at === '' ? '' : ` on ${at}`
  if (state === 'armed') return why === '' ? `armed, copy${on}` : `armed: ${why}`
  if (state === 'in-sync') return `not armed, in sync${on}: ${why}`
  // `disarming` is normal at first: each planned end of a copy passes through this state while the guest runs.
  if (state === 'disarming') return `${since === undefined ? 'being disarmed' : 'waits'}: ${why}`
  const behind = {
    off: 'no copy in sync',
    'catching-up': `catching up${on}`,
    'out-of-sync': `out of sync${on}`,
  }
  return `${isAutomatic === true ? 'not armed, ' : ''}${behind[state]}${why === '' || why.endsWith('catching up') ? '' : `: ${why}`}`
}

export const isInSync = (copy: CopyMark | undefined): boolean =>
  copy?.state === 'in-sync' || copy?.state === 'armed'

/** Returns the state of the copy, if it has been a problem for more than a few seconds and the VM should run. */
export const copyFaultOf = (vm: {
  readonly copy?: CopyMark | undefined
  readonly wanted: string
}): CopyMark['state'] | undefined =>
  vm.wanted === 'running' && vm.copy?.since !== undefined ? vm.copy.state : undefined

export const ADD_WITNESS =
  'Add a witness: godwit join --witness on a small machine of its LAN, or godwit site witness for a peer of another site.'

const CANNOT_START = 'cannot start it: '

/**
 * Returns the text that follows the name of a standby that cannot start the VM. Some reasons are whole sentences, and
 * the others get "it" as their subject.
 */
export const cannotStart = (why: string): string =>
  `${CANNOT_START}${/^(has|is|lacks|cannot|runs|does) /.test(why) ? 'it ' : ''}${why}`

/**
 * Returns advice for a VM that is in sync but not armed. It is only a hint, so it is matched on the text that the VM's
 * host reports.
 */
export function adviceFor({ at, why }: CopyMark): string {
  if (why.includes(CANNOT_START))
    return `It is armed once ${at} has what it needs, or once its rule names a standby that has.`
  if (/no witness|no majority/.test(why)) return ADD_WITNESS
  if (why.includes('no room')) return `Free memory on ${at}, or add a host.`
  if (why.includes('full disk')) return `Free disk space on ${at}.`
  return 'It is armed as soon as that has passed.'
}
