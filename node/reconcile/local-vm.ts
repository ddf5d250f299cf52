/**
 * One VM as this host has it: its records on disk, its process, and the state of its operations. Plain data, changed by grants.ts
 * (records), actions.ts and guest-events.ts (process), and vms.ts (operations).
 */
import { compareEpochs, type Epoch } from '../../protocols/epoch.ts'
import type { Failure } from '../../protocols/errors.ts'
import type { VmId } from '../../protocols/ids.ts'
import type { Began } from '../../protocols/move/messages.ts'
import type { Arrival, Grant, HolderPromise, MoveNote } from '../../storage/records.ts'
import type { Machine, PauseReason } from '../drivers/guests.ts'
import type { Operation } from './plan.ts'
import { specOf } from '../vm/stored-spec.ts'

export type LocalVm = {
  readonly vm: VmId
  /** In force once it is on disk. */
  grant: Grant | undefined
  /** In force at once, before it is on disk. */
  promise: HolderPromise | undefined
  /** The move that has made, or is about to make, all that this host has of a VM without a grant. */
  arrival: Arrival | undefined
  /** Of the newest move from this host. */
  moveNote: MoveNote | undefined
  machine: Machine | undefined
  /** As the newest move to this host has named it. It selects the driver until there is a grant. */
  incoming: { readonly spec: string } | undefined
  /** Every chunk of the images in the grant was fetched. */
  hasImages: boolean
  /** The id of the renewal whose images were fetched. */
  fetchedRenewal?: string | undefined
  /** The renewal whose download has failed, and whether a start was tried since. */
  unfetched?: { readonly renewal: string; isStartTried: boolean } | undefined
  /** The operation in progress. `copy` is no step of the plan, but `vm cp` with a guest that is off. */
  operation: Operation['kind'] | 'copy' | undefined
  /** How many of those this process has begun. */
  copies: number
  /** Its disks are read for a recovery point while it is off. No operation begins meanwhile. */
  isRead: boolean
  /** Its move keeps the guest paused for long. The driver reports a pause only once the destination has all of the memory. */
  isStoppedByMove: boolean
  failures: number
  /** Of a container, whose start succeeds also when its command fails a moment later. */
  crashes?: { readonly count: number; readonly atMs: number } | undefined
  failure: Failure | undefined
  retryAtMs: number
  /** The guest shut itself down while it was wanted running. */
  hasPoweredOff: boolean
  /** A move has brought a guest that was paused or asleep, and it has not been started or woken yet. */
  broughtAs: 'paused' | 'asleep' | undefined
  /** The guest's first run under the epoch of the grant. */
  began: Began | undefined
  /** The boot of the machine in which this process has started or woken the guest. */
  boot: string | undefined
  /** This host asked the guest to shut down, so its end, however late, does not count as its own shutdown. */
  isPoweringOff: boolean
  /** An operator asked for a start since this machine booted, which overrides `autostart: false`. */
  isStartRequested: boolean
  /** Since when a VM that it depends on does not run; 0 when all of them do. */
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

export const PAUSED_BY_OPERATOR = 'paused by an operator'
export const PAUSED_BY_FULL_DISK = 'disk full'
export const PAUSED_BY_LEASE = 'frozen: its lease has ended'
const PAUSED: { readonly [R in PauseReason]: string } = {
  operator: PAUSED_BY_OPERATOR,
  asleep: 'it has suspended itself',
  'disk-full': PAUSED_BY_FULL_DISK,
  'disk-error': 'disk error',
  crashed: 'its operating system crashed',
  watchdog: 'its watchdog has fired',
  fenced: PAUSED_BY_LEASE,
}

/** Why a guest is paused, for people; empty when it is not. */
export const pauseOf = ({ machine }: Pick<LocalVm, 'machine'>): string =>
  machine?.paused === undefined ? '' : PAUSED[machine.paused]

/** Whether a VM's `why` is that of a guest which is on this host for good, and not held for a move. */
export const isPauseOfGuest = (why: string): boolean => Object.values(PAUSED).includes(why)

/** After a success, or when an operator asks again. */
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

/** What a grant keeps of the guest over a restart of the peer. */
export const keptIn = ({
  began,
  rest,
}: Grant): Pick<LocalVm, 'began' | 'boot' | 'hasPoweredOff' | 'broughtAs'> => ({
  began,
  boot: undefined,
  hasPoweredOff: rest === 'off',
  broughtAs: rest === 'off' ? undefined : rest,
})

/** The reverse: a grant of the present epoch, with what this process knows of the guest. */
export function keeping(local: LocalVm, { began: _began, rest: _rest, ...grant }: Grant): Grant {
  const { began, boot = grant.boot, hasPoweredOff, broughtAs } = local
  const rest = grant.wanted === 'stopped' ? undefined : hasPoweredOff ? 'off' : broughtAs
  return { ...grant, boot, ...(rest && { rest }), ...(began && { began }) }
}

/** The spec under which the VM is on this host. A guest stays with the driver that has started it, whatever its grant says since. */
export const storedSpecOf = ({ grant, incoming, machine }: LocalVm): { readonly spec: string } | undefined =>
  hasSpec(machine) ? machine : (grant ?? incoming)

export const hasSpec = (machine: Machine | undefined): machine is Machine & { spec: string } =>
  machine?.spec !== undefined

/** For events. A guest that has arrived has no grant until it is taken. */
export const named = ({ vm, grant, machine }: LocalVm): { vm: VmId; name: string } => ({
  vm,
  name: grant?.name ?? (hasSpec(machine) ? specOf(machine).name : vm),
})

/** Whether this host has given up an epoch for good. Records that still place the VM here under it are outdated. */
export const hasGivenUp = ({ promise }: LocalVm, epoch: Epoch): boolean =>
  promise !== undefined && promise.m === undefined && compareEpochs(promise.epoch, epoch) >= 0

/** The move to which the VM is promised. Until that move is known to be cancelled, the VM is offered to no other host. */
export const promisedTo = ({ grant, promise }: LocalVm): string | undefined =>
  grant !== undefined && promise !== undefined && compareEpochs(promise.epoch, grant.epoch) >= 0
    ? promise.m
    : undefined

/** How operations in progress are shown. During the others the state is that of the guest. */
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
