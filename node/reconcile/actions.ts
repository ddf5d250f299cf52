/**
 * Performs the operations of plan.ts, one row each. vms.ts runs one operation at a time for each VM, and gives the
 * ports their deadlines (steps.ts).
 *
 * Invariant: a start checks the plan again right before the guest starts.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { DiskState } from '../../protocols/disk-state.ts'
import { compareEpochs, type Epoch, printEpoch } from '../../protocols/epoch.ts'
import { type Done, must, refuse } from '../../protocols/outcome.ts'
import type { Grant } from '../../storage/records.ts'
import { attempt, type Routine, waitFor } from '../base/routine.ts'
import { areDisksOf, areOutOfReach, type DiskMatch, DISKS_LOST, grownTo } from '../vm/disk-state.ts'
import { startsEarly } from '../vm/record.ts'
import { isOfProgram } from '../vm/runtimes.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import { type KeptCopyDetails, lookUpDisks } from '../drivers/disks.ts'
import type { Drivers } from '../drivers/drivers.ts'
import type { Guests, Machine, MachineConfig } from '../drivers/guests.ts'
import { isWithheld } from '../vm/user-data/withheld-user-data.ts'
import type { Grants } from './grants.ts'
import { type LocalVm, named, storedSpecOf } from './local-vm.ts'
import type { PendingWork } from './pending-work.ts'
import type { Operation } from './plan.ts'
import { changeDisks, type DiskChangePorts, fetchImages, renewDisks } from './disk-changes.ts'
import { contentOf } from '../../protocols/points.ts'
import type { Renewal } from '../../protocols/renewal.ts'
import type { HostSecrets } from './host-secrets.ts'

export type ActionPorts = DiskChangePorts & {
  readonly clock: Clock
  readonly guests: Guests
  readonly secrets: Pick<HostSecrets, 'fill'>
  readonly drivers: Pick<Drivers, 'checkStart'>
  readonly grants: Grants
  readonly pendingWork: PendingWork
  plan(local: LocalVm): Operation
  /**
   * Returns the pending disk update (`renewal`) in the grant, the record that lets this host run the VM, or undefined
   * once the update has been applied to the disks.
   */
  renewalOf(local: LocalVm): Renewal | undefined
}

export type ShutdownPorts = Pick<ActionPorts, 'guests' | 'pendingWork'>

type Action = (local: LocalVm, ports: ActionPorts) => Routine

/**
 * Describes the copy of the disks that stays on this host. If the disks were captured for a move in the epoch in which
 * this host holds the VM, they have not changed since. Their content is then the images that this host recorded for
 * that move, in its promise not to run the VM again.
 */
function keptCopyDetails({ grant, moveNote, promise }: LocalVm, { clock }: ActionPorts): KeptCopyDetails {
  const isLast =
    grant !== undefined && promise !== undefined && compareEpochs(promise.epoch, grant.epoch) === 0
  const content = isLast && promise.m !== undefined ? promise.disks : []
  const terms = content.length > 0 ? { cause: 'move', atMs: moveNote?.stoppedAtMs } : { cause: 'kept' }
  const point = grant && { ...terms, epoch: grant.epoch, name: grant.name, spec: grant.spec }
  return { atMs: clock.wallMs(), content, ...(point && { point }) }
}

/**
 * The timeout for a guest's shutdown. A guest that takes longer is reported as a failure, though it may still shut down
 * later.
 */
export const POWER_OFF_MS = 60_000
/** The longest time for which a slow disk may delay the stop of a VM. */
const RECORD_MS = 1_000
const NO_EPOCH: Epoch = [0, 0, 0, 0]

export const ACTIONS: { readonly [K in Exclude<Operation['kind'], 'none'>]: Action } = {
  kill: (local, { guests }) => waitFor((done) => guests.kill(local.vm, guestEnded(local, done))),

  *'power-off'(local, ports) {
    const renewal = ports.renewalOf(local)
    const ended = yield* attempt(waitFor((done) => powerOff(local, ports, done, renewal?.graceMs)))
    if (!ended.ok && (renewal || local.grant?.deleting)) yield* ACTIONS.kill(local, ports)
    else must(ended)
  },

  *fetch(local, ports) {
    const renewal = ports.renewalOf(local)
    const { grant, vm } = local
    const images = renewal?.disks ?? grantedImages(local, ports)
    const fetched = yield* attempt(
      grant !== undefined && startsEarly(grant) && renewal === undefined
        ? ports.steps.wait(vm, 'images.fetch', (...ends) => ports.deps.fetchEarly(grant, images, ...ends))
        : fetchImages(vm, images, ports),
    )
    if (renewal === undefined) local.hasImages = fetched.ok
    else if (fetched.ok) local.fetchedRenewal = renewal.id
    local.unfetched = renewal && !fetched.ok ? { renewal: renewal.id, isStartTried: false } : undefined
    must(fetched)
  },

  *renew({ grant }, ports) {
    if (grant?.renewal) yield* renewDisks(grant, grant.renewal, ports)
  },

  'archive-stale-disks': archiveStaleDisks,

  prepare: prepareDisks,

  start,

  *wake(local, ports) {
    const { vm, grant } = local
    if (grant === undefined) refuse({ code: 'NOT_GRANTED', vm, why: 'this host holds no grant' })
    const isWoken = local.machine?.arrived !== undefined
    const isPaused = local.broughtAs === 'paused' || local.machine?.paused === 'operator'
    ports.deps.steer(vm, false)
    const paused = isPaused ? 'operator' : local.broughtAs && 'asleep'
    const machine = yield* waitFor<Machine>((done) => ports.guests.wake(vm, grant.epoch, done, paused))
    guestBegan(local, ports, machine, isWoken)
  },

  clear,

  *'archive-and-release'(local, ports) {
    const { vm, grant } = local
    const label = printEpoch(grant?.epoch ?? NO_EPOCH)
    if (ports.disks.has(vm))
      yield* waitFor((done) => ports.disks.archive(vm, label, keptCopyDetails(local, ports), done))
    yield* endGrant(local, ports)
  },

  *remove(local, ports) {
    const { vm, grant } = local
    // The workload of a driver program has no disks here that could wait for an undelete.
    const isUndoable = grant?.keepsDisks === true && !isOfProgram(specOf(grant))
    // Disks in a folder that is not mounted keep their record, so that they are purged when the folder is back.
    const keepsDisks = isUndoable || (grant !== undefined && lookUpDisks(ports.disks, vm) === 'unknown')
    if (!keepsDisks) yield* waitFor((done) => ports.disks.remove(vm, done))
    // The synchronous copy from which the VM was just taken over would end with the VM, so it becomes the disks first.
    else if (isUndoable && !ports.disks.has(vm) && isFromCopy(grant, ports.deps))
      yield* attempt(prepareDisks(local, ports))
    yield* endGrant(local, ports, keepsDisks)
    if (grant !== undefined) ports.deps.proposeGone(vm, grant.epoch, keepsDisks)
  },
}

/** Deletes the disks and the user data of a deleted VM. Their record goes last, so that a crash leaves no files behind. */
export function* purge(local: LocalVm, { disks, grants, userData }: ActionPorts): Routine {
  yield* waitFor((done) => disks.remove(local.vm, done))
  yield* waitFor((done) => userData.remove(local.vm, done))
  yield* waitFor((done) => grants.forgetKept(local, done))
}

/**
 * Shuts a guest down for a stop, a deletion, an update or the host's own shutdown. The shutdown goes ahead even if it
 * cannot be recorded, because the VM's grant already says what follows it.
 */
export function powerOff(
  local: LocalVm,
  ports: ShutdownPorts,
  done: Done<void>,
  graceMs = shutdownMsOf(local),
): void {
  local.isPoweringOff = true
  const proceed = (): void => ports.guests.powerOff(local.vm, graceMs, guestEnded(local, done))
  ports.pendingWork.write({ kind: 'shutdown', vm: local.vm }, proceed, RECORD_MS)
}

/**
 * Ends the guest for a restart or a move. Reconciliation leaves the VM alone meanwhile. A shutdown that cannot be
 * recorded does not begin, because the peer's next process would take it for the guest's own, and leave the VM off.
 */
export function endGuest(
  local: LocalVm,
  kind: 'kill' | 'power-off',
  ports: ShutdownPorts,
  done: Done<void>,
): void {
  const ended: Done<void> = (outcome) => {
    local.operation = undefined
    done(outcome)
  }
  local.operation = kind
  local.whyOperation = undefined
  if (kind === 'kill') return ports.guests.kill(local.vm, guestEnded(local, ended))
  const work = { kind: 'shutdown', vm: local.vm } as const
  ports.pendingWork.write(work, (written) => {
    local.isPoweringOff ||= written.ok
    if (written.ok) return ports.guests.powerOff(local.vm, shutdownMsOf(local), guestEnded(local, ended))
    // The record of an earlier request stays, because the guest may still obey that request.
    if (!local.isPoweringOff) ports.pendingWork.end(work)
    ended(written)
  })
}

/** Returns the timeout for a shutdown. A container that is killed after `stopSeconds` gets at least that long. */
function shutdownMsOf(local: LocalVm): number {
  const stored = storedSpecOf(local)
  const { container, sidecars = {} } = stored ? specOf(stored) : {}
  const seconds = [container, ...Object.values(sidecars)].map((keys) => keys?.stopSeconds ?? 0)
  return Math.max(POWER_OFF_MS, 1_000 * Math.max(...seconds) + POWER_OFF_MS / 2)
}

const guestEnded =
  (local: LocalVm, done: Done<void>): Done<void> =>
  (outcome) => {
    if (outcome.ok) local.machine = undefined
    done(outcome)
  }

function* start(local: LocalVm, ports: ActionPorts): Routine {
  const { vm, grant } = local
  if (grant === undefined) refuse({ code: 'NOT_GRANTED', vm, why: 'this host holds no grant' })
  if (local.unfetched !== undefined) local.unfetched.isStartTried = true
  yield* ports.steps.wait<void>(vm, 'start.check', (done) => ports.drivers.checkStart(grant, done))
  yield* changeDisks(grant, ports)
  if (grant.origin?.isDrill === true) ports.disks.recordReads?.(vm)
  const config = yield* prepareMachine(ports, { ...grant, disks: sourcesOf(grant) })
  // A log entry that was applied in the meantime may have ended this host's grant to run the VM.
  const { kind, why } = ports.plan(local)
  if (kind !== 'start')
    refuse({ code: 'NOT_GRANTED', vm: grant.name, why: why || 'it is not wanted running' })
  const machine = yield* waitFor<Machine>((done) =>
    ports.guests.start({ ...config, bootOnce: local.bootOnce }, done),
  )
  local.bootOnce = undefined
  yield* guestStarted(local, ports, machine)
}

export function* guestStarted(local: LocalVm, ports: ActionPorts, machine: Machine): Routine {
  const { broughtAs } = local
  guestBegan(local, ports, machine, false)
  if (broughtAs === 'paused') yield* waitFor((done) => ports.guests.pause(local.vm, done))
}

export function guestBegan(
  local: LocalVm,
  { deps, clock, grants, pendingWork }: ActionPorts,
  machine: Machine,
  isWoken: boolean,
): void {
  local.began ??= { atMs: Math.round(clock.wallMs()), isWoken }
  Object.assign(local, {
    machine,
    boot: deps.boot,
    isStartRequested: false,
    isPoweringOff: false,
    broughtAs: undefined,
  })
  pendingWork.end({ kind: 'shutdown', vm: local.vm })
  grants.update(local)
}

/**
 * Returns the images that are needed to make the disks named in the VM's grant. Disks that are on this host already, as
 * the VM's own or as its synchronous copy, may no longer need their images after an overlay merge. Those images may be
 * gone from all peers, so they are never requested.
 */
function grantedImages({ grant, vm }: LocalVm, { deps, disks }: ActionPorts): DiskState {
  if (grant === undefined) return []
  const made = disks.madeFrom(vm)
  if (made !== undefined && areDisksOf(grant, made, disks.originOf(vm))) return grant.disks.slice(made.length)
  return contentOf(isFromCopy(grant, deps) ? [] : grant.disks, grant.origin)
}

/**
 * Whether the disks named by the VM's grant must come from this host's synchronous copy. The images of such a grant
 * lack what the guest has written since the copy was made.
 */
const isFromCopy = (grant: Grant, deps: ActionPorts['deps']): boolean =>
  grant.origin?.isCopy === true || deps.hasTakenCopy(grant)

/**
 * Deletes everything that an abandoned incoming move has made. The arrival record is deleted last, so that the cleanup
 * is repeated after a crash.
 */
function* clear(local: LocalVm, { disks, grants, guests, userData }: ActionPorts): Routine {
  const { vm } = local
  // The kill also ends a machine that still waits for the guest's memory. Drivers do not report such a machine.
  yield* waitFor((done) => guests.kill(vm, guestEnded(local, done)))
  yield* waitFor((done) => disks.remove(vm, done))
  yield* waitFor((done) => guests.forget(vm, done))
  yield* waitFor((done) => userData.remove(vm, done))
  yield* waitFor((done) => grants.deleteArrival(local, done))
}

/** Keeps stale disks as a copy, because their data may exist nowhere else. The VM gets new disks. */
function* archiveStaleDisks({ vm, grant }: LocalVm, { clock, disks, guests }: ActionPorts): Routine {
  const replaced = grant?.origin?.replaced
  const guest = grant?.wanted === 'stopped' && ({ guest: 'off' } as const)
  const point = grant && replaced && { ...replaced, ...guest, cause: 'replaced', name: grant.name }
  const terms = { atMs: clock.wallMs(), content: [], ...(point && { point }) }
  const label = `before-${printEpoch(grant?.epoch ?? NO_EPOCH)}`
  // If the VM was recovered during its move to this host, a machine that the driver does not report still waits for its
  // memory on these disks.
  yield* waitFor((done) => guests.kill(vm, done))
  yield* waitFor((done) => disks.archive(vm, label, terms, done))
}

function* prepareDisks(local: LocalVm, { deps, disks, steps }: ActionPorts): Routine {
  const { vm, grant } = local
  const origin = grant?.origin
  if (grant !== undefined && !disks.has(vm) && isFromCopy(grant, deps)) {
    // The VM's grant may name more disks than the synchronous copy has, and the images of those disks have not been
    // fetched yet.
    local.hasImages = false
    return yield* steps.wait<void>(vm, 'copy.promote', (done) => deps.promoteCopy(grant, done))
  }
  if (grant === undefined || origin === undefined || disks.has(vm)) {
    yield* waitFor((done) => disks.prepare(vm, sourcesOf(grant), done))
    return
  }
  const variables = yield* steps.wait<Uint8Array | undefined>(vm, 'origin.prepare', (done) =>
    deps.prepareOrigin(grant, origin, done),
  )
  yield* waitFor((done) => disks.prepare(vm, sourcesOf(grant), done, variables, origin.id))
}

/** Makes the disks that the VM's grant names, if the VM was never started on this host or its disks here are stale. */
export function* makeDisks(local: LocalVm, ports: ActionPorts, match: DiskMatch): Routine {
  if (match === 'current') return
  if (areOutOfReach(match)) refuse({ code: 'DATA_CORRUPT', what: named(local).name, why: DISKS_LOST.why })
  yield* fetchImages(local.vm, grantedImages(local, ports), ports)
  if (match === 'stale' || match === 'replaced') yield* archiveStaleDisks(local, ports)
  yield* prepareDisks(local, ports)
}

/** Updates the disks of a stopped guest to match its spec, as a start would, and returns the machine's configuration. */
export function* prepareCopy(local: LocalVm, ports: ActionPorts, match: DiskMatch): Routine<MachineConfig> {
  const grant = local.grant as Grant
  yield* makeDisks(local, ports, match)
  yield* changeDisks(grant, ports)
  return yield* prepareMachine(ports, { ...grant, disks: sourcesOf(grant) })
}

/**
 * Deletes the VM's remaining files, and then its grant, the record that entitles this host to run it. The grant goes
 * last, because after a crash it is the only sign that files are left.
 */
function* endGrant(local: LocalVm, { grants, guests, userData }: ActionPorts, keepsDisks = false): Routine {
  yield* attempt(waitFor((done) => guests.forget(local.vm, done)))
  if (!keepsDisks) yield* waitFor((done) => userData.remove(local.vm, done))
  yield* waitFor((done) => grants.delete(local, keepsDisks, done))
}

const sourcesOf = (grant: Grant | undefined): DiskState => (grant ? grownTo(grant.disks, specOf(grant)) : [])

export type MachineTerms = Pick<Grant, 'vm' | 'name' | 'epoch' | 'spec'> &
  Pick<MachineConfig, 'cards' | 'restoredBy'> & { readonly disks: DiskState }

/**
 * Makes the disks, reads the user data, and returns the machine's configuration. If the user data is lost, the guest
 * starts anyway, because only its first boot needs that data.
 */
export function* prepareMachine(
  ports: Pick<ActionPorts, 'disks' | 'secrets' | 'userData'>,
  terms: MachineTerms,
): Routine<MachineConfig> {
  const { vm, name, epoch } = terms
  const spec = specOf(terms)
  const disks = yield* waitFor<MachineConfig['disks']>((done) => ports.disks.prepare(vm, terms.disks, done))
  const { cards, restoredBy } = terms
  const config = { vm, name, epoch, spec, disks, ...(cards && { cards }), ...(restoredBy && { restoredBy }) }
  if (!isWithheld(spec)) return config
  const stored = yield* waitFor<string | undefined>((done) => ports.userData.get(vm, done))
  const userData = yield* waitFor<string>((done) => ports.secrets.fill(vm, spec, stored ?? '', done))
  return { ...config, spec: { ...spec, cloudInit: { ...spec.cloudInit, userData } } }
}
