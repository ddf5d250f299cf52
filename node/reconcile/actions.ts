/**
 * Performs the operations of plan.ts, one row each. vms.ts runs one at a time for each VM, and gives the ports their deadlines
 * (steps.ts).
 *
 * Invariant: a start checks the plan again right before the guest starts.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { DiskState } from '../../protocols/disk-state.ts'
import { compareEpochs, type Epoch, printEpoch } from '../../protocols/epoch.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import type { Grant } from '../../storage/records.ts'
import { type DiskMatch, DISKS_LOST, grownTo } from '../vm/disk-state.ts'
import { specOf, unsupportedIn } from '../vm/stored-spec.ts'
import type { KeptCopyDetails } from '../drivers/disks.ts'
import type { Drivers } from '../drivers/drivers.ts'
import type { Guests, Machine, MachineConfig } from '../drivers/guests.ts'
import { isWithheld } from '../vm/withheld-user-data.ts'
import type { Grants } from './grants.ts'
import { type LocalVm, named } from './local-vm.ts'
import type { Operation } from './plan.ts'
import { changeDisks, type DiskChangePorts, renewDisks } from './disk-changes.ts'
import { inOrder } from '../base/tasks.ts'
import { contentOf } from '../../protocols/points.ts'
import type { Renewal } from '../../protocols/renewal.ts'
import type { HostSecrets } from './host-secrets.ts'

export type ActionPorts = DiskChangePorts & {
  readonly clock: Clock
  readonly guests: Guests
  readonly secrets: Pick<HostSecrets, 'fill'>
  readonly drivers: Pick<Drivers, 'missingFor'>
  readonly grants: Grants
  plan(local: LocalVm): Operation
  /** The grant's renewal, until it has been applied to the disks. */
  renewalOf(local: LocalVm): Renewal | undefined
}

type Action = (local: LocalVm, ports: ActionPorts, done: Done<void>) => void

/** Disks that were captured for a move under this grant have not changed since: the images of the promise are their content. */
function keptCopyDetails({ grant, moveNote, promise }: LocalVm, { clock }: ActionPorts): KeptCopyDetails {
  const isLast =
    grant !== undefined && promise !== undefined && compareEpochs(promise.epoch, grant.epoch) === 0
  const content = isLast && promise.m !== undefined ? promise.disks : []
  const terms = content.length > 0 ? { cause: 'move', atMs: moveNote?.stoppedAtMs } : { cause: 'kept' }
  const point = grant && { ...terms, epoch: grant.epoch, name: grant.name, spec: grant.spec }
  return { atMs: clock.wallMs(), content, ...(point && { point }) }
}

/** A guest that takes longer is reported as a failure. It may still shut down later. */
export const POWER_OFF_MS = 60_000
const NO_EPOCH: Epoch = [0, 0, 0, 0]

export const ACTIONS: { readonly [K in Exclude<Operation['kind'], 'none'>]: Action } = {
  kill: (local, { guests }, done) => guests.kill(local.vm, guestEnded(local, done)),

  'power-off': (local, ports, done) => {
    const renewal = ports.renewalOf(local)
    const ended: Done<void> = (outcome) =>
      outcome.ok || !(renewal || local.grant?.deleting) ? done(outcome) : ACTIONS.kill(local, ports, done)
    powerOff(local, ports.guests, ended, renewal?.graceMs)
  },

  fetch: (local, ports, done) => {
    const renewal = ports.renewalOf(local)
    const fetched: Done<void> = (outcome) => {
      if (renewal === undefined) local.hasImages = outcome.ok
      else if (outcome.ok) local.fetchedRenewal = renewal.id
      local.unfetched = renewal && !outcome.ok ? { renewal: renewal.id, isStartTried: false } : undefined
      done(outcome)
    }
    fetchImages(local, ports, fetched, renewal?.disks)
  },

  renew: ({ grant }, ports, done) =>
    grant?.renewal ? renewDisks(grant, grant.renewal, ports, done) : done(ok(undefined)),

  'archive-stale-disks': archiveStaleDisks,

  prepare: prepareDisks,

  start,

  wake: (local, ports, done) => {
    const { vm, grant } = local
    if (grant === undefined) return done(failed({ code: 'NOT_GRANTED', vm, why: 'this host holds no grant' }))
    const isWoken = local.machine?.arrived !== undefined
    const isPaused = local.broughtAs === 'paused' || local.machine?.paused === 'operator'
    const woken: Done<Machine> = (outcome) => {
      if (outcome.ok) guestBegan(local, ports, outcome.value, isWoken)
      done(outcome.ok ? ok(undefined) : outcome)
    }
    ports.deps.steer(vm, false)
    ports.guests.wake(vm, grant.epoch, woken, isPaused ? 'operator' : local.broughtAs && 'asleep')
  },

  clear,

  'archive-and-release': (local, ports, done) => {
    const { vm, grant } = local
    if (!ports.disks.has(vm)) return endGrant(local, ports, done)
    ports.disks.archive(vm, printEpoch(grant?.epoch ?? NO_EPOCH), keptCopyDetails(local, ports), (outcome) =>
      outcome.ok ? endGrant(local, ports, done) : done(outcome),
    )
  },

  remove: (local, ports, done) => {
    const { vm, grant } = local
    ports.disks.remove(vm, (outcome) => {
      if (!outcome.ok) return done(outcome)
      endGrant(local, ports, (ended) => {
        if (ended.ok && grant !== undefined) ports.deps.proposeGone(vm, grant.epoch)
        done(ended)
      })
    })
  },
}

export function powerOff(local: LocalVm, guests: Guests, done: Done<void>, graceMs = POWER_OFF_MS): void {
  local.isPoweringOff = true
  guests.powerOff(local.vm, graceMs, guestEnded(local, done))
}

/** Ends the guest for an operator or a move. Reconciliation leaves the VM alone meanwhile. */
export function endGuest(local: LocalVm, kind: 'kill' | 'power-off', guests: Guests, done: Done<void>): void {
  const ended: Done<void> = (outcome) => {
    local.operation = undefined
    done(outcome)
  }
  local.operation = kind
  if (kind === 'kill') guests.kill(local.vm, guestEnded(local, ended))
  else powerOff(local, guests, ended)
}

const guestEnded =
  (local: LocalVm, done: Done<void>): Done<void> =>
  (outcome) => {
    if (outcome.ok) local.machine = undefined
    done(outcome)
  }

function start(local: LocalVm, ports: ActionPorts, done: Done<void>): void {
  const { vm, grant } = local
  if (grant === undefined) return done(failed({ code: 'NOT_GRANTED', vm, why: 'this host holds no grant' }))
  if (local.unfetched !== undefined) local.unfetched.isStartTried = true
  const [unknown] = [...ports.drivers.missingFor(grant), ...unsupportedIn(grant)]
  if (unknown !== undefined)
    return done(failed({ code: 'UNSUPPORTED', what: `${unknown} in the spec of ${grant.name}` }))
  changeDisks(grant, ports, (changed) => (changed.ok ? startGuest(local, grant, ports, done) : done(changed)))
}

function startGuest(local: LocalVm, grant: Grant, ports: ActionPorts, done: Done<void>): void {
  prepareMachine(ports, { ...grant, disks: sourcesOf(grant) }, (config) => {
    if (!config.ok) return done(config)
    // A record that was applied in the meantime may have ended the grant.
    const { kind, why } = ports.plan(local)
    if (kind !== 'start')
      return done(failed({ code: 'NOT_GRANTED', vm: grant.name, why: why || 'it is not wanted running' }))
    ports.guests.start(config.value, (started) =>
      started.ok ? guestStarted(local, ports, started.value, done) : done(started),
    )
  })
}

export function guestStarted(local: LocalVm, ports: ActionPorts, machine: Machine, done: Done<void>): void {
  const { broughtAs } = local
  guestBegan(local, ports, machine, false)
  if (broughtAs === 'paused') ports.guests.pause(local.vm, done)
  else done(ok(undefined))
}

export function guestBegan(
  local: LocalVm,
  { deps, clock, grants }: ActionPorts,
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
  grants.update(local)
}

function fetchImages(
  { vm, grant }: LocalVm,
  { deps, steps }: ActionPorts,
  done: Done<void>,
  images = contentOf(grant?.disks ?? [], grant?.origin),
): void {
  steps.run(vm, 'images.fetch', (own, progressed) => deps.fetch(images, own, progressed), done)
}

/** The record goes last: after a crash the rest is deleted. */
function clear(local: LocalVm, { disks, grants, guests, userData }: ActionPorts, done: Done<void>): void {
  const { vm } = local
  const steps: ((next: Done<void>) => void)[] = [
    // Also a machine that still waits for the guest's memory, which is not reported.
    (next) => guests.kill(vm, guestEnded(local, next)),
    (next) => disks.remove(vm, next),
    (next) => guests.forget(vm, next),
    (next) => userData.remove(vm, next),
    (next) => grants.deleteArrival(local, next),
  ]
  inOrder(
    steps,
    (step, next: Done<void>) => step(next),
    (outcome) => done(outcome.ok ? ok(undefined) : outcome),
  )
}

/** Keeps stale disks as a copy, because their data may exist nowhere else. The VM gets new ones. */
function archiveStaleDisks(
  { vm, grant }: LocalVm,
  { clock, disks, guests }: ActionPorts,
  done: Done<void>,
): void {
  const [atMs, replaced] = [clock.wallMs(), grant?.origin?.replaced]
  const guest = grant?.wanted === 'stopped' && ({ guest: 'off' } as const)
  const point = grant && replaced && { ...replaced, ...guest, cause: 'replaced', name: grant.name }
  const terms = { atMs, content: [], ...(point && { point }) }
  const label = `before-${printEpoch(grant?.epoch ?? NO_EPOCH)}`
  // If the VM was recovered during its move to this host, a machine that is not reported still waits for its memory on these disks.
  guests.kill(vm, (killed) => (killed.ok ? disks.archive(vm, label, terms, done) : done(killed)))
}

function prepareDisks({ vm, grant }: LocalVm, { deps, disks, steps }: ActionPorts, done: Done<void>): void {
  const made: Done<unknown> = (outcome) => done(outcome.ok ? ok(undefined) : outcome)
  const origin = grant?.origin
  // The images of such a grant lack what the guest has written since the copy was made.
  if (grant !== undefined && !disks.has(vm) && (origin?.isCopy === true || deps.hasTakenCopy(grant)))
    return steps.run<void>(vm, 'copy.promote', (own) => deps.promoteCopy(grant, own), done)
  if (grant === undefined || origin === undefined || disks.has(vm))
    return disks.prepare(vm, sourcesOf(grant), made)
  steps.run<Uint8Array | undefined>(
    vm,
    'origin.prepare',
    (own) => deps.prepareOrigin(grant, origin, own),
    (read) => (read.ok ? disks.prepare(vm, sourcesOf(grant), made, read.value, origin.id) : done(read)),
  )
}

/** Makes the disks that the grant names, unless they are here: those of a VM that was never started, or has stale ones. */
export function makeDisks(local: LocalVm, ports: ActionPorts, match: DiskMatch, done: Done<void>): void {
  if (match === 'current') return done(ok(undefined))
  if (match === 'lost')
    return done(failed({ code: 'DATA_CORRUPT', what: named(local).name, why: DISKS_LOST }))
  const prepare: Done<void> = (outcome) => (outcome.ok ? ACTIONS.prepare(local, ports, done) : done(outcome))
  fetchImages(local, ports, (outcome) => {
    if (!outcome.ok || (match !== 'stale' && match !== 'replaced')) return prepare(outcome)
    archiveStaleDisks(local, ports, prepare)
  })
}

/** The grant is deleted last: after a crash it is the only sign that files of the VM are left. */
function endGrant(local: LocalVm, { grants, guests, userData }: ActionPorts, done: Done<void>): void {
  const { vm } = local
  guests.forget(vm, () =>
    userData.remove(vm, (outcome) => (outcome.ok ? grants.delete(local, done) : done(outcome))),
  )
}

const sourcesOf = (grant: Grant | undefined): DiskState => (grant ? grownTo(grant.disks, specOf(grant)) : [])

export type MachineTerms = Pick<Grant, 'vm' | 'name' | 'epoch' | 'spec'> & { readonly disks: DiskState }

/** Makes the disks, and reads the user data. If that is lost, the guest starts without it: it needs it only for its first boot. */
export function prepareMachine(
  ports: Pick<ActionPorts, 'disks' | 'secrets' | 'userData'>,
  terms: MachineTerms,
  done: Done<MachineConfig>,
): void {
  const { vm, name, epoch } = terms
  const spec = specOf(terms)
  ports.disks.prepare(vm, terms.disks, (prepared) => {
    if (!prepared.ok) return done(prepared)
    const config = { vm, name, epoch, spec, disks: prepared.value }
    if (!isWithheld(spec)) return done(ok(config))
    ports.userData.get(vm, (read) => {
      if (!read.ok) return done(read)
      ports.secrets.fill(vm, spec, read.value ?? '', (filled) => {
        if (!filled.ok) return done(filled)
        done(ok({ ...config, spec: { ...spec, cloudInit: { ...spec.cloudInit, userData: filled.value } } }))
      })
    })
  })
}
