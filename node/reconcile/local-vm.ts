/**
 * The local state of one VM on this host: its records on disk, its process, and the state of its operations. Plain
 * data, changed by grants.ts (records), actions.ts and guest-events.ts (process), and vms.ts (operations).
 */
import { compareEpochs, type Epoch } from '../../protocols/epoch.ts'
import type { Failure } from '../../protocols/errors.ts'
import type { VmId } from '../../protocols/ids.ts'
import type { Began } from '../../protocols/move/messages.ts'
import type { Arrival, Grant, HolderPromise, MoveNote } from '../../storage/records.ts'
import type { BootSource, Machine, PauseReason } from '../drivers/guests.ts'
import type { Operation } from './plan.ts'
import { specOf } from '../vm/spec/stored-spec.ts'

export type LocalVm = {
  readonly vm: VmId
  /** This host's right to run the VM. A grant takes effect once it is on disk. */
  grant: Grant | undefined
  /** This host's promise never to run the VM again under an epoch. It takes effect at once, before it is on disk. */
  promise: HolderPromise | undefined
  /** The record of an incoming move. While the VM has no grant here, all its files on this host belong to that move. */
  arrival: Arrival | undefined
  /** The local record of the VM's newest move from this host, with the data that the source needs after a restart. */
  moveNote: MoveNote | undefined
  machine: Machine | undefined
  /**
   * The spec that the newest move to this host has announced. It selects the VM's driver until this host has a grant,
   * the record that entitles it to run the VM.
   */
  incoming: { readonly spec: string } | undefined
  /** Whether this host has fetched every chunk of the images in its grant, the record that entitles it to run the VM. */
  hasImages: boolean
  /** The id of the renewal (a fleet's disk update) whose images have been fetched. */
  fetchedRenewal?: string | undefined
  /** The disk update whose download has failed, and whether a start was tried since. */
  unfetched?: { readonly renewal: string; isStartTried: boolean } | undefined
  /** The operation in progress. `copy` does not come from plan.ts: it is `vm cp` on a guest that is off. */
  operation: Operation['kind'] | 'copy' | undefined
  /** The reason for the newest operation, if plan.ts has chosen it. */
  whyOperation?: string | undefined
  /** The number of `copy` operations that this process has begun. */
  copies: number
  /** Whether the disks of the stopped guest are being read for a recovery point. No operation begins meanwhile. */
  isRead: boolean
  /**
   * Whether a move has kept the guest paused for a long time. The driver itself reports the pause only once the
   * destination has all of the memory.
   */
  isStoppedByMove: boolean
  failures: number
  /**
   * The count and last time of a container's consecutive crashes. A container's start succeeds even if its command
   * fails a moment later.
   */
  crashes?: { readonly count: number; readonly atMs: number } | undefined
  /** The guest's last crash. Unlike `failure`, it is kept after the guest has started again. */
  lastCrash?: { readonly why: string; readonly atMs: number } | undefined
  failure: Failure | undefined
  retryAtMs: number
  /** Whether the guest shut itself down while it was meant to run. */
  hasPoweredOff: boolean
  /** The state in which a move has brought a paused or sleeping guest, until the guest is started or woken here. */
  broughtAs: 'paused' | 'asleep' | undefined
  /** The guest's first run under the ownership epoch of this host's grant. */
  began: Began | undefined
  /** The host's boot id, set when this process starts or wakes the guest. */
  boot: string | undefined
  /**
   * Whether this host has asked the guest to shut down. The guest's end, however late, then does not count as its own
   * decision.
   */
  isPoweringOff: boolean
  /** The time until which the guest may be obeying a shutdown request that an older release has left no record of. */
  unrecordedUntilMs?: number
  /** Whether an operator asked for a start since this machine booted, which overrides `autostart: false`. */
  isStartRequested: boolean
  /** What the next start boots from, while the command that has asked for that is in progress. */
  bootOnce?: BootSource | undefined
  /** Whether the guest's start was its first in this process, the VM had run here before, and no operator has asked since. */
  isAutostarted?: boolean
  /** The time since which this VM waits for a VM that it depends on; 0 if all its dependencies run. */
  waitingSinceMs: number
}

export type LocalState =
  | 'running'
  | 'paused'
  | 'asleep'
  | 'stopped'
  | 'starting'
  | 'stopping'
  | 'fetching'
  | 'failed'

const PAUSED: { readonly [R in PauseReason]: string } = {
  operator: 'paused by an operator',
  asleep: 'it has suspended itself',
  'disk-full': 'disk full',
  'no-data': 'waiting for data',
  'disk-error': 'disk error',
  crashed: 'its operating system crashed',
  watchdog: 'its watchdog has fired',
  fenced: 'frozen: its lease has ended',
}

/** Returns why a guest is paused, as text for operators, or an empty string if it is not paused. */
export const pauseOf = ({ machine }: Pick<LocalVm, 'machine'>): string =>
  machine?.paused === undefined ? '' : PAUSED[machine.paused]

/** The values that reset a VM's backoff, after a success or when an operator repeats a request. */
export const NO_FAILURES = { failures: 0, failure: undefined, retryAtMs: 0 } as const

export const newLocalVm = (vm: VmId): LocalVm => ({
  vm,
  grant: undefined,
  promise: undefined,
  arrival: undefined,
  moveNote: undefined,
  machine: undefined,
  incoming: undefined,
  hasImages: false,
  operation: undefined,
  copies: 0,
  isRead: false,
  isStoppedByMove: false,
  ...NO_FAILURES,
  hasPoweredOff: false,
  broughtAs: undefined,
  began: undefined,
  boot: undefined,
  isPoweringOff: false,
  isStartRequested: false,
  waitingSinceMs: 0,
})

/** Returns the state of the guest that the VM's grant has preserved across a restart of the peer. */
export const keptIn = ({
  began,
  rest,
}: Grant): Pick<LocalVm, 'began' | 'boot' | 'hasPoweredOff' | 'broughtAs'> => ({
  began,
  boot: undefined,
  hasPoweredOff: rest === 'off',
  broughtAs: rest === 'off' ? undefined : rest,
})

/**
 * Returns a grant of the present epoch, updated with this process's state of the guest. It is the reverse of `keptIn`.
 */
export function keeping(local: LocalVm, { began: _began, rest: _rest, ...grant }: Grant): Grant {
  const { began, boot = grant.boot, hasPoweredOff, broughtAs } = local
  const rest = grant.wanted === 'stopped' ? undefined : hasPoweredOff ? 'off' : broughtAs
  return { ...grant, boot, ...(rest && { rest }), ...(began && { began }) }
}

/**
 * Returns the spec that applies to the VM on this host. A running guest's spec comes first, because a guest stays with
 * the driver that started it, even if its grant changes.
 */
export const storedSpecOf = ({
  grant,
  incoming,
  machine,
  promise,
}: LocalVm): { readonly spec: string } | undefined =>
  hasSpec(machine) ? machine : (grant ?? incoming ?? promise?.kept)

export const hasSpec = (machine: Machine | undefined): machine is Machine & { spec: string } =>
  machine?.spec !== undefined

/**
 * Returns a VM's id and name for events. An incoming guest has no grant until its move is committed, so the name may
 * come from its machine.
 */
export const named = ({ vm, grant, machine }: LocalVm): { vm: VmId; name: string } => ({
  vm,
  name: grant?.name ?? (hasSpec(machine) ? specOf(machine).name : vm),
})

/**
 * Whether this host has permanently given up its right to run the VM under an ownership epoch. Records that still place
 * the VM here under that epoch are outdated.
 */
export const hasGivenUp = ({ promise }: LocalVm, epoch: Epoch): boolean =>
  promise !== undefined && promise.m === undefined && compareEpochs(promise.epoch, epoch) >= 0

/** Returns the last grant of a deleted VM whose disks this host keeps. A VM that has come back has no such disks. */
export const keptGrant = ({ arrival, grant, promise }: LocalVm): Grant | undefined =>
  grant === undefined && arrival === undefined ? promise?.kept : undefined

/**
 * Returns the move for which this host has promised not to run the VM again. Until that move is known to be cancelled,
 * the VM is offered to no other host.
 */
export const promisedTo = ({ grant, promise }: LocalVm): string | undefined =>
  grant !== undefined && promise !== undefined && compareEpochs(promise.epoch, grant.epoch) >= 0
    ? promise.m
    : undefined

/**
 * The state that is shown for a VM while this host performs one of the listed operations on it. During other
 * operations, the guest's own state is shown.
 */
const SHOWN: { readonly [K in NonNullable<LocalVm['operation']>]?: LocalState } = {
  prepare: 'starting',
  start: 'starting',
  'power-off': 'stopping',
  kill: 'stopping',
  fetch: 'fetching',
}

export function stateOf({ machine, operation, failure, isStoppedByMove }: LocalVm): LocalState {
  const shown = operation && SHOWN[operation]
  if (shown !== undefined) return shown
  if (machine?.state === 'running') return isStoppedByMove ? 'paused' : 'running'
  if (machine?.state === 'paused' && machine.paused === 'asleep') return 'asleep'
  if (machine?.state === 'paused' || machine?.state === 'held') return 'paused'
  return failure === undefined ? 'stopped' : 'failed'
}
