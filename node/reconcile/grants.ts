/**
 * Stores grants, promises, arrivals (the records of incoming moves) and the notes of outgoing moves on disk, with one
 * write at a time for each VM.
 *
 * Invariants: a grant takes effect once it is synced, and a promise even before that. So after a crash the disk may
 * allow less than this process did, never more. A grant is deleted only together with a promise that takes its place.
 * The write of a grant also deletes the VM's arrival, so that disks on which a guest has run never count as the
 * leftovers of a move.
 */
import { hasImages, imagesOf } from '../../protocols/disk-state.ts'
import { compareEpochs, compareHomes, printEpoch } from '../../protocols/epoch.ts'
import type { VmId } from '../../protocols/ids.ts'
import { type Done, ok, type Outcome } from '../../protocols/outcome.ts'
import { key } from '../../storage/keyspace.ts'
import {
  type Arrival,
  arrival as arrivalRecord,
  grant as grantRecord,
  type Grant,
  holderPromise,
  type HolderPromise,
  moveNote,
  type MoveNote,
} from '../../storage/records.ts'
import type { Op, Store } from '../../storage/store.ts'
import type { Events } from '../base/events/event-log.ts'
import { areDisksOf } from '../vm/disk-state.ts'
import { keeping, keptIn, type LocalVm, NO_FAILURES } from './local-vm.ts'

/**
 * Loads the records that were on disk when the store was opened: grants, promises never to run a VM again under an
 * epoch, and the records of incoming and outgoing moves.
 */
export function recover(store: Store, local: (vm: VmId) => LocalVm): void {
  for (const [, value] of store.recovered(key('grant'))) {
    const grant = grantRecord.decode(value)
    const made = grant.made ?? grant.began !== undefined
    Object.assign(local(grant.vm), { grant: { ...grant, made }, ...keptIn(grant) })
  }
  for (const [, value] of store.recovered(key('promise'))) {
    const promise = holderPromise.decode(value)
    local(promise.vm).promise = promise
  }
  for (const [, value] of store.recovered(key('arrival'))) {
    const arrival = arrivalRecord.decode(value)
    local(arrival.vm).arrival = arrival
  }
  for (const [, value] of store.recovered(key('move'))) {
    const note = moveNote.decode(value)
    // `isPoweringOff` is restored, because a guest shutdown that a move has asked for may end after the peer's restart.
    Object.assign(local(note.vm), { moveNote: note, isPoweringOff: note.stoppedAtMs !== undefined })
  }
}

type Ports = {
  readonly store: Store
  /** Writes and syncs the operations, with a deadline. `done` is not called once the peer has stopped. */
  write(vm: VmId, ops: readonly Op[], done: Done<void>): void
  readonly events: Events
  /** Whether the disks that a grant names are on this host. */
  hasDisks(grant: Grant): boolean
  /**
   * Called after the write of a grant has succeeded or failed, and after a promise not to run the VM again was deleted.
   */
  written(local: LocalVm, outcome: Outcome<void>): void
}

export class Grants {
  readonly #ports: Ports
  readonly #writing = new Set<VmId>()

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Whether no grant is being written to disk. */
  get isSettled(): boolean {
    return this.#writing.size === 0
  }

  isWriting(vm: VmId): boolean {
    return this.#writing.has(vm)
  }

  /** Writes a grant to disk. Does nothing during another write for the VM, because reconciliation calls it again. */
  save(local: LocalVm, terms: Grant, saved?: () => void): void {
    const { vm } = local
    const rest = local.grant === undefined ? local.arrival?.rest : undefined
    const kept = isOfNewEpoch(local, terms) ? { ...terms, ...(rest && { rest }) } : keeping(local, terms)
    const grant = { ...kept, made: hadDisks(local, terms) || this.#ports.hasDisks(terms) }
    const ops: Op[] = [
      { kind: 'put', key: key('grant', vm), value: grantRecord.encode(grant) },
      { kind: 'del', key: key('arrival', vm) },
    ]
    this.#writeAlone(local, ops, (outcome) => {
      if (outcome.ok) this.#setGrant(local, grant)
      if (outcome.ok) saved?.()
      this.#ports.written(local, outcome)
    })
  }

  /** Writes the VM's grant again if the state of the guest or disks that it records has changed. */
  update(local: LocalVm): void {
    const { grant } = local
    if (grant === undefined) return
    const { began, boot, rest } = keeping(local, grant)
    if (
      this.hasUnrecordedDisks(local) ||
      boot !== grant.boot ||
      rest !== grant.rest ||
      began?.atMs !== grant.began?.atMs
    )
      this.save(local, grant)
  }

  /**
   * Whether disks were made that the VM's grant does not record yet. No guest starts on them until the grant records
   * them.
   */
  hasUnrecordedDisks({ grant }: LocalVm): boolean {
    return grant !== undefined && grant.made !== true && this.#ports.hasDisks(grant)
  }

  #setGrant(local: LocalVm, grant: Grant): void {
    this.#recordWish(local.grant?.wish, grant)
    if (isOfNewEpoch(local, grant)) {
      const { vm, name, epoch } = grant
      this.#ports.events.record('vm-granted', { vm, name, epoch: printEpoch(epoch) })
      // The VM's failures and shutdown are forgotten, because they happened under its old grant and say nothing about
      // the new grant.
      Object.assign(local, { ...NO_FAILURES, hasImages: false, ...keptIn(grant) })
    }
    // A new disk update from the VM's fleet resets the VM's failures, so that a rollback does not wait for the backoff
    // after a failed start.
    if (grant.renewal && grant.renewal.id !== local.grant?.renewal?.id) Object.assign(local, NO_FAILURES)
    // A changed spec resets the backoff, because it may fix the cause of failed starts, such as a port that is taken.
    if (grant.spec !== local.grant?.spec) Object.assign(local, { failures: 0, retryAtMs: 0 })
    if (!hasImages(grant.disks, imagesOf(local.grant?.disks ?? []))) local.hasImages = false
    if (local.arrival !== undefined)
      this.#ports.events.record('vm-arrived', { vm: grant.vm, name: grant.name, job: local.arrival.m })
    Object.assign(local, { grant, arrival: undefined })
  }

  #recordWish(before: Grant['wish'], { name, vm, wanted: agreed, wish }: Grant): void {
    const told = wish ?? before
    if (told === undefined || wish?.atMs === before?.atMs) return
    const terms = { vm, name, wanted: told.wanted, at: new Date(told.atMs).toISOString() }
    if (wish === undefined) this.#ports.events.record('vm-wish-decided', { ...terms, agreed })
    else this.#ports.events.record('vm-wished', terms)
  }

  /** Writes the record of an incoming move. Call it before the move creates anything on this host. */
  expect(local: LocalVm, arrival: Arrival, done: Done<void>): void {
    const value = arrivalRecord.encode(arrival)
    const isKnown = local.arrival && Buffer.compare(arrivalRecord.encode(local.arrival), value) === 0
    if (isKnown) return done(ok(undefined))
    this.#ports.write(local.vm, [{ kind: 'put', key: key('arrival', local.vm), value }], (outcome) => {
      if (outcome.ok) local.arrival = arrival
      done(outcome)
    })
  }

  /**
   * Sets or deletes this host's record of an outgoing move, with immediate effect. Without `done` the write is not
   * synced, so it survives a crash of the peer but not a power cut.
   */
  noteMove(local: LocalVm, note: MoveNote | undefined, done?: Done<void>): void {
    const at = key('move', local.vm)
    const op: Op = note ? { kind: 'put', key: at, value: moveNote.encode(note) } : { kind: 'del', key: at }
    local.moveNote = note
    if (done === undefined) this.#ports.store.write([op], false, () => {})
    else this.#ports.write(local.vm, [op], done)
  }

  /** Deletes the record of an incoming move. Call it after deleting the disks and the machine that the move made. */
  deleteArrival(local: LocalVm, done: Done<void>): void {
    this.#ports.write(local.vm, [{ kind: 'del', key: key('arrival', local.vm) }], (outcome) => {
      if (outcome.ok) local.arrival = undefined
      done(outcome)
    })
  }

  /** Records this host's promise never to run the VM again under the promise's epoch. */
  promise(local: LocalVm, promise: HolderPromise, done: Done<void>): void {
    local.promise = promise
    this.#ports.write(
      local.vm,
      [{ kind: 'put', key: key('promise', local.vm), value: holderPromise.encode(promise) }],
      done,
    )
  }

  /**
   * Deletes this host's recorded promise not to run the VM again, after the move for which it was made has been
   * cancelled.
   */
  deletePromise(local: LocalVm): void {
    const { promise } = local
    this.#writeAlone(local, [{ kind: 'del', key: key('promise', local.vm) }], (outcome) => {
      if (!outcome.ok) return
      if (local.promise === promise) local.promise = undefined
      this.#ports.written(local, outcome)
    })
  }

  /**
   * Replaces the grant by a permanent promise not to run it under that epoch. After a restart the log is replayed, and
   * passes through the state in which the VM was placed here: without the promise the VM would be started again.
   */
  delete(local: LocalVm, keepsDisks: boolean, done: Done<void>): void {
    const { vm, grant } = local
    const ops: Op[] = [{ kind: 'del', key: key('grant', vm) }]
    if (local.moveNote !== undefined) ops.push({ kind: 'del', key: key('move', vm) })
    const promise: HolderPromise | undefined = grant && {
      vm,
      epoch: grant.epoch,
      disks: [],
      ...(grant.deleting && { isDeleted: true }),
      ...(keepsDisks && { kept: grant, disks: grant.made ? grant.disks : [] }),
      ...(keepsDisks && grant.origin && { origin: grant.origin.id }),
    }
    if (promise !== undefined)
      ops.push({ kind: 'put', key: key('promise', vm), value: holderPromise.encode(promise) })
    this.#ports.write(vm, ops, (outcome) => {
      if (outcome.ok)
        Object.assign(local, {
          grant: undefined,
          promise: promise ?? local.promise,
          moveNote: undefined,
          hasImages: false,
        })
      done(outcome)
    })
  }

  /** Records that this host keeps nothing of a deleted VM any more. That counts at once, even if the disk is full. */
  forgetKept(local: LocalVm, done: Done<void>): void {
    const { kept: _, ...promise } = local.promise as HolderPromise
    this.promise(local, promise, done)
  }

  #writeAlone({ vm }: LocalVm, ops: readonly Op[], done: Done<void>): void {
    if (this.#writing.has(vm)) return
    this.#writing.add(vm)
    this.#ports.write(vm, ops, (outcome) => {
      this.#writing.delete(vm)
      done(outcome)
    })
  }
}

const isOfNewEpoch = ({ grant: held }: LocalVm, grant: Grant): boolean =>
  held === undefined || compareEpochs(held.epoch, grant.epoch) !== 0

/**
 * Whether the disks that were made under the present grant are also those of the next grant. A new epoch alone does not
 * change a VM's disks, but a restore or a move does. An undeleted VM has had the disks of its deletion, so it never
 * starts on new disks if its host has given the old ones up.
 */
function hadDisks({ grant: held, promise }: LocalVm, next: Grant): boolean {
  if (held !== undefined) return held.made === true && areDisksOf(next, imagesOf(held.disks), held.origin?.id)
  if (promise?.isDeleted !== true || promise.disks.length === 0) return false
  return (
    compareHomes(promise.epoch, next.epoch) === 0 && areDisksOf(next, imagesOf(promise.disks), promise.origin)
  )
}
