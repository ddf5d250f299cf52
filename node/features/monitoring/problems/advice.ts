/**
 * The advice for each cause (protocols/causes.ts). A row has a column for each problem in which its cause changes the
 * advice. A problem gives its general advice if the row lacks that column, or if the column returns `undefined`.
 *
 * Invariant: less protection is never advised for a temporary or unknown cause.
 */
import type { PeerView, VmView } from '../../../rpc/views.ts'
import type { Cause, CauseCode } from '../../../../protocols/causes.ts'
import { ADD_WITNESS } from '../../../vm/protection/copy-advice.ts'
import type { CopyMark } from '../../../vm/vm-marks.ts'
import { forHosts, forUnknownFolder, forWriteFault, makeRoom, undoIfDrained, wake } from './host-remedies.ts'
import {
  addWitness,
  forFewVoters,
  forHeldReplica,
  forSilentVoter,
  nameHolders,
  waitForHosts,
  withoutCopy,
} from './protection-remedies.ts'
import {
  forAwaited,
  forPassedOn,
  forTakenPort,
  moveAway,
  peerNamed,
  sealAgain,
  withoutBridge,
} from './remedies.ts'
import { hostOf, type Known, placeOf, type Remedy, vmCommand } from './row.ts'

/** The problems of a VM: it is down or held up, it lacks a protection, or its failover is refused. */
type Problem = 'stopped' | 'failed' | 'slow' | 'copy' | 'points' | 'backup' | 'failover'

type Columns<C> = Record<Problem, (vm: VmView, known: Known, cause: C) => Remedy | undefined> & {
  /** Returns the command after which a host that has refused a lost VM accepts it. */
  host: (host: PeerView, cause: C) => Remedy | undefined
  /** Returns the sentence that says how automatic failover to this standby becomes active for the VM. */
  arming: (standby: string) => string
  /**
   * Set if the cause needs no advice of its own, because it changes no suggested command or is reported as a separate
   * problem.
   */
  isGeneral: true
}
type OneOrMore<T> = Partial<T> & { [K in keyof T]: Pick<T, K> }[keyof T]
export type AdviceTable = { readonly [C in CauseCode]: OneOrMore<Columns<Cause<C>>> }

const GENERAL = { isGeneral: true } as const
const TEMPORARY = { copy: waitForHosts }
const HOST_LACKS = {
  failed: moveAway,
  arming: (standby: string) =>
    `It is armed once ${standby} has what it needs, or once its rule names a standby that has.`,
}
const FULL: Pick<Columns<Cause>, 'arming' | 'host' | 'points'> = {
  host: makeRoom,
  points: (vm, { peers }, { host = '' }) => makeRoom(peerNamed(peers, host, vm.site) ?? hostOf([vm])),
  arming: (standby) => `Free disk space on ${standby}.`,
}

export const ADVICE: AdviceTable = {
  other: GENERAL,
  unknown: TEMPORARY,
  temporary: TEMPORARY,
  barred: {
    stopped: (vm) => ({
      next: vmCommand('set', [vm], '--no-barred'),
      does: `let it start, only if it runs nowhere else; otherwise type godwit vm stop ${placeOf(vm)}`,
    }),
  },
  'passed-on': { stopped: forPassedOn },
  'deletion-lost': {
    stopped: (vm) => ({
      next: vmCommand('delete', [vm], '--force'),
      does: 'delete its record again, unless godwit vm list shows that another site has it',
    }),
  },
  'maybe-elsewhere': {
    stopped: (vm) => ({
      next: vmCommand('start', [vm], '--force'),
      does: 'start it, only if you know that it runs on no other host',
    }),
  },
  'awaits-vm': { stopped: forAwaited },
  'disks-lost': GENERAL,
  'copy-lost': {
    failed: (vm) => ({
      next: vmCommand('restore', [vm], '--at', '1s'),
      does: 'go back to its newest point, best once the host that had it is back',
    }),
  },
  'step-hangs': {
    slow: (vm) => ({ on: hostOf([vm]), next: ['godwit', 'peer', 'restart'], does: 'end the step' }),
  },
  sealed: { failed: sealAgain, copy: sealAgain },
  'no-image': TEMPORARY,
  paused: GENERAL,
  drained: { host: undoIfDrained, copy: atNamedHost(undoIfDrained) },
  resting: { copy: atNamedHost(wake) },
  'disk-full': { ...FULL, copy: atNamedHost(makeRoom) },
  'store-full': {
    ...FULL,
    copy: (vm, known) => atNamedHost(makeRoom)(vm, known, { host: vm.copy?.at ?? '' }),
  },
  'no-folder': { ...TEMPORARY, host: forUnknownFolder },
  unwritable: { host: forWriteFault, copy: atNamedHost(forWriteFault) },
  'pool-covered': GENERAL,
  'no-room': { arming: (standby) => `Free memory on ${standby}, or add a host.` },
  'host-lacks': HOST_LACKS,
  'no-bridge': {
    ...HOST_LACKS,
    failed: (vm, known, { bridge }) =>
      moveAway(vm, known) ?? forHosts(vm, known) ?? withoutBridge(vm, bridge, known),
  },
  'no-device': { ...HOST_LACKS, failover: (vm) => without(vm, 'its devices', '--device', '') },
  'port-in-use': { ...HOST_LACKS, failed: forTakenPort, failover: freePort },
  'no-label': {
    host: (host, { label, value }) => ({
      next: ['godwit', 'peer', 'label', placeOf(host), `${label}=${value}`],
      does: `give ${host.name} the label that is required, if it is true of that host`,
    }),
  },
  'other-label': { failover: (vm, _, { label }) => without(vm, 'that label', '--label', `${label}-`) },
  'not-met': { failover: (vm) => without(vm, 'what it requires of a host', '--require', 'none') },
  'not-apart': { failover: (vm) => without(vm, 'the rules that keep it apart', '--apart', 'none') },
  'not-together': {
    failover: (vm) => without(vm, 'the rules that keep it with others', '--together', 'none'),
  },
  pinned: {
    failover: (vm) => ({ next: vmCommand('set', [vm], '--policy', 'autonomous'), does: 'let it fail over' }),
  },
  'catching-up': TEMPORARY,
  'needs-restart': {
    copy: (vm) => ({ next: vmCommand('restart', [vm]), does: 'give it a guest that can have a copy' }),
  },
  'no-standby': { copy: (vm, known) => forHosts(vm, known) ?? withoutCopy(vm, known) },
  'no-witness': { copy: addWitness, arming: () => ADD_WITNESS },
  'silent-voter': { copy: (vm, known, cause) => forHosts(vm, known) ?? forSilentVoter(vm, known, cause) },
  'few-voters': { copy: (vm, known) => forHosts(vm, known) ?? forFewVoters(vm, known) },
  'no-third-site': GENERAL,
  'no-holder': { points: nameHolders },
  'site-limited': { points: nameHolders },
  'held-replica': { points: forHeldReplica },
  'outside-fleet': GENERAL,
  'awaits-restore': GENERAL,
  unproven: GENERAL,
  'boot-unseen': GENERAL,
  'spec-outdated': GENERAL,
  'spec-busy': GENERAL,
  'bad-disk': GENERAL,
  'is-folder': GENERAL,
  'copy-timeout': GENERAL,
  'site-unreachable': GENERAL,
}

/**
 * Returns the row of the advice table for a problem's cause. The cast is safe as long as the functions in the row are
 * called with that same cause.
 */
export const adviceOf = ({ code }: Cause) => ADVICE[code] as Partial<Columns<Cause>>

export const advise = (
  problem: Problem,
  cause: Cause | undefined,
  vm: VmView,
  known: Known,
): Remedy | undefined => cause && adviceOf(cause)[problem]?.(vm, known, cause)

/** Says how automatic failover becomes active for a VM whose copy on its standby is in sync. */
export const howToArm = ({ at, cause = { code: 'other' } }: CopyMark): string =>
  adviceOf(cause).arming?.(at) ?? 'It is armed as soon as that has passed.'

/**
 * Returns a function for the table of advice that gives the remedy for the host which a cause names, or advises waiting
 * if this peer knows no such host.
 */
function atNamedHost(mend: (host: PeerView) => Remedy | undefined) {
  return (vm: VmView, known: Known, { host = '' }: Pick<Cause, 'host'>): Remedy => {
    // A drained witness of another site may have the name of a host of the VM's site that needs no remedy.
    const peer = peerNamed(known.peers.filter(mend), host, vm.site)
    return (peer && mend(peer)) ?? waitForHosts(vm, known)
  }
}

const without = (vm: VmView, loses: string, ...flags: string[]): Remedy => ({
  next: vmCommand('set', [vm], ...flags),
  does: `let it fail over without ${loses}`,
})

function freePort(vm: VmView, _: Known, { port, vm: name }: Cause<'port-in-use'>): Remedy | undefined {
  if (name === undefined) return undefined
  return {
    next: vmCommand('stop', [{ ...vm, name }]),
    does: `free port ${port} for the failover; afterwards one of the two needs another --forward`,
  }
}
