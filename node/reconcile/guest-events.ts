/** Applies a driver's events about a guest to the local state of its VM, and records the events for operators. */
import type { Clock } from '../../protocols/clock.ts'
import { compareEpochs, printEpoch } from '../../protocols/epoch.ts'
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import { backoffMs } from '../base/tasks.ts'
import type { Machine, MachineEvent } from '../drivers/guests.ts'
import type { Events } from '../base/events/event-log.ts'
import { type LocalVm, named, pauseOf } from './local-vm.ts'
import { specOf } from '../vm/spec/stored-spec.ts'

type Ports = { readonly clock: Clock; readonly events: Events }

/** The delay before a failed operation is retried. It doubles with each failure, from `first` up to `last`. */
const BACKOFF_MS = { first: 1_000, last: 60_000 }
/** The cap on the count of failures. More doublings would not change the backoff, and would eventually overflow. */
const FAILURES_MAX = 16

/** Records a guest that an earlier process of this peer has left running. */
export function noteFound(local: LocalVm, machine: Machine, events: Events): void {
  local.machine = machine
  const { moveNote } = local
  const { state, epoch } = machine
  if (state !== 'held') local.broughtAs = undefined
  const wasStopped = state === 'held' || machine.wasStopped === true
  if (wasStopped && moveNote?.seenAtMs !== undefined) moveNote.stoppedAtMs ??= moveNote.seenAtMs
  events.record('vm-found', { ...named(local), state, epoch: printEpoch(epoch) })
}

/**
 * Records that a guest was paused for a move (`held`), paused otherwise, or resumed. Returns false if the driver's
 * report is not about the VM's current guest.
 */
export function noteChange(local: LocalVm, machine: Machine, events: Events): boolean {
  const isKnown = local.machine !== undefined && compareEpochs(local.machine.epoch, machine.epoch) === 0
  if (!isKnown && machine.state !== 'held') return false
  local.machine = machine
  if (machine.state === 'held') events.record('vm-held', named(local))
  else if (machine.state === 'paused') events.record('vm-paused', { ...named(local), why: pauseOf(local) })
  else events.record('vm-resumed', named(local))
  return true
}

/** Records why a guest can reach its host's loopback, if it can. Returns false if that is no news. */
export function noteLoopback(local: LocalVm | undefined, loopbackOpen: Machine['loopbackOpen']): boolean {
  if (local?.machine === undefined || local.machine.loopbackOpen === loopbackOpen) return false
  local.machine = { ...local.machine, loopbackOpen }
  return true
}

/** Records the end of a guest. Returns false if the report is not about the VM's current guest. */
export function noteExit(
  local: LocalVm,
  { detail, epoch, why }: Extract<MachineEvent, { kind: 'exited' }>,
  host: { readonly isStarted: boolean; readonly isEnding: boolean },
  ports: Ports,
): boolean {
  const { machine, operation } = local
  const order = machine === undefined ? 0 : compareEpochs(epoch, machine.epoch)
  // A guest that was paused for a move, and ended while it was being resumed, already had its new epoch, so a higher
  // epoch matches too.
  if (order !== 0 && !(machine?.state === 'held' && order > 0)) return false
  local.machine = undefined
  const killedBecause = why === 'killed' && operation === 'kill' ? local.whyOperation : undefined
  // When an operation discards a held machine, which is a move's leftover copy of the memory, the guest itself has not
  // ended.
  if (machine?.state !== 'held' || operation === undefined)
    ports.events.record('vm-ended', { ...named(local), why, ...(killedBecause && { killedBecause }) })
  // Before this peer has started it cannot tell why a guest has ended: only the replicated records show the end of a move.
  const isUnasked = operation === undefined && host.isStarted
  // A guest that shuts itself down stays off, like a physical machine.
  if (why === 'shutdown' && isUnasked && !local.isPoweringOff && local.grant?.wanted === 'running')
    local.hasPoweredOff = true
  // A kill that this peer did not ask for is a failure too.
  if (why === 'crashed' || (why === 'killed' && isUnasked && !host.isEnding)) {
    if (detail !== undefined) countCrash(local, ports.clock.nowMs())
    const cause = why === 'killed' ? 'a signal from outside ended the guest' : 'the guest crashed'
    local.lastCrash = { why: detail ?? cause, atMs: ports.clock.nowMs() }
    noteFailure(local, { code: 'HYPERVISOR', vm: local.grant?.name ?? local.vm, why: detail ?? cause }, ports)
    if (why === 'crashed' && local.grant && specOf(local.grant).container?.restart === 'no')
      local.retryAtMs = Infinity
  }
  return true
}

/** Crashes that follow each other count as failures in a row, although each start between them has succeeded. */
function countCrash(local: LocalVm, atMs: number): void {
  const { crashes } = local
  local.failures = crashes !== undefined && atMs - crashes.atMs < 2 * BACKOFF_MS.last ? crashes.count : 0
  local.crashes = { count: Math.min(local.failures + 1, FAILURES_MAX), atMs }
}

/** Records that an operation has failed or the guest has crashed, and sets the time of the next retry. */
export function noteFailure(local: LocalVm, failure: Failure, { clock, events }: Ports): void {
  local.failure = failure
  local.retryAtMs = clock.nowMs() + backoffMs(BACKOFF_MS.first, BACKOFF_MS.last, local.failures)
  local.failures = Math.min(local.failures + 1, FAILURES_MAX)
  events.record('vm-failed', { ...named(local), why: describeFailure(failure) })
}
