/**
 * The half of a pair that runs on the standby: it keeps the copy, renews the lease of the VM's host, and takes the VM
 * over when the lease has ended. standby-rules.ts decides.
 *
 *   bar further renewals, synced ─▶ close the copy ─▶ commit `pair-take` ─▶ the copy becomes the VM's disks (node/reconcile/actions.ts)
 *
 * Invariant: the copy is closed before the take is proposed, so the earlier guest completes no write after it, whatever
 * its clock says.
 */
import { type DiskState, hasImages, imagesOf } from '../../../../protocols/disk-state.ts'
import { compareEpochs } from '../../../../protocols/epoch.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import { DISARM_STOP_MS } from '../../../../protocols/limits.ts'
import { type Done, failed, must, ok, type Outcome, refuse } from '../../../../protocols/outcome.ts'
import { attachedTo, withoutMemory } from '../../../../protocols/points.ts'
import type { StandbyNote } from '../../../../storage/pair-records.ts'
import type { Grant } from '../../../../storage/records.ts'
import { attempt, poll, type Routine, Runner, suspend, waitFor } from '../../../base/routine.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import type { Copy, CopyAddress } from '../../../drivers/pairing.ts'
import type { Answer, Params } from '../../../rpc/operations.ts'
import { isArmed, pairOf } from '../../../state/pair-status.ts'
import { generationOf } from '../../../state/recovery.ts'
import type { SiteVm } from '../../../state/site.ts'
import { inStartOrder } from '../../../vm/start-order.ts'
import { NewCopies } from './new-copies.ts'
import { isBarred } from '../leases/lease-rules.ts'
import { Lessor } from '../leases/lessor.ts'
import type { Notes } from '../leases/notes.ts'
import type { StandbyPorts } from './ports.ts'
import { isNeedless, isTakeDue, isTaking, mayWaive, type Sight } from './standby-rules.ts'
import { brokenAtHost } from '../../../state/ties.ts'
import { transition } from '../../../state/site-commands/transitions.ts'
import { findTakenSpec } from './taken-spec.ts'

/** The interval at which the standby checks its copies and their leases. It adds to the duration of a failover. */
const LOOK_MS = 250
/**
 * The time that a takeover waits for the images of a pending disk change. A standby normally has them already, unless
 * the change is only seconds old.
 */
const OBTAIN_MS = 5_000

export class Standby {
  readonly #ports: StandbyPorts
  readonly #runner: Runner
  readonly #lessor: Lessor
  readonly #notes: Notes<StandbyNote>
  readonly #new: NewCopies
  readonly #work = new SingleFlight()
  #ledSinceMs = Infinity
  #isLooking = false
  #isStopping = false

  constructor(ports: StandbyPorts) {
    this.#ports = ports
    this.#runner = new Runner(ports.clock)
    this.#lessor = new Lessor(ports, 'standby')
    this.#notes = this.#lessor.notes
    this.#new = new NewCopies(ports, this.#runner)
  }

  start(): void {
    this.#watch()
  }

  /**
   * Waits, before this standby's peer stops, until the VMs' hosts have turned off automatic failover to it. Without
   * this peer's vote they may have no majority to do so.
   */
  disarm(done: () => void): void {
    this.#isStopping = true
    const isFree = (): boolean => !this.#notes.all().some(({ vm }) => this.#isArmed(vm))
    this.#runner.run(poll(DISARM_STOP_MS, isFree), done)
  }

  stop(): void {
    this.#runner.stop()
  }

  /**
   * Confirms lease renewals. A stopping peer confirms only the leases of VMs that are already armed for automatic
   * takeover by this standby.
   */
  renew(leases: Params<'pair.renew'>['leases']): Answer<'pair.renew'> {
    const isStopping = this.#isStopping
    const renewed = leases.filter(
      (lease) => (!isStopping || this.#isArmed(lease.vm)) && this.#lessor.confirm(lease.vm, lease),
    )
    for (const { vm } of leases) if (this.#lessor.noteOf(vm) === undefined) this.#close(vm)
    return { confirmed: renewed.map(({ vm }) => vm), isStopping }
  }

  /**
   * Handles a host's request to waive a VM's lease. Calls `done` with whether this standby promises never to take the
   * VM over under that lease.
   */
  waive({ holds, vm, ...arming }: Params<'pair.waive'>, done: Done<boolean>): void {
    const sight = this.#look(vm)
    const note = this.#notes.of(vm)
    const isFree = this.#ports.isReady() && !this.#notes.isWriting(vm)
    if (!isFree || !mayWaive({ ...sight, note }, arming, this.#ports.highestEpoch(vm), holds))
      return done(ok(false))
    // The record of a forced takeover is left unchanged, because that takeover may still be committed.
    if (note === undefined || isTaking({ ...sight, note }, arming)) return done(ok(true))
    // The ban on lease renewals (the bar) is dropped if its takeover can never be committed, as in `#noteToOpen`. This
    // log may never reach the bar's epoch, so the bar would block every lease.
    const isVoid = note.bar?.takes !== undefined && compareEpochs(note.bar.epoch, holds) > 0
    if (isVoid) this.#lessor.unbar(vm)
    const { epoch, n } = note.bar !== undefined && !isVoid && isBarred(note.bar, arming) ? note.bar : arming
    const bar = { epoch, n, generation: generationOf(sight.site) }
    this.#notes.write(vm, { ...note, bar }, (outcome) => done(outcome.ok ? ok(true) : outcome))
  }

  open(order: Params<'pair.open'>, done: Done<Answer<'pair.open'>>): void {
    this.#runner.run(this.#open(order), done)
  }

  /**
   * Opens a synchronous copy for writes. A missing copy is first made from the recovery point. The VM's host asks again
   * until it gets the copy's address.
   */
  *#open(order: Params<'pair.open'>): Routine<Answer<'pair.open'>> {
    const { copies } = this.#ports
    const { copy, point, vm } = order
    let record = this.#checkOrder(order)
    const isTrusted = this.#lessor.noteOf(vm) !== undefined || this.#new.hasMade(vm, copy)
    if (copies.of(vm)?.id !== copy || !isTrusted) {
      this.#watch()
      const state = yield* this.#new.make(vm, copy, point, record.host)
      if (state !== 'made') return { isMissing: state === 'missing' }
      record = this.#checkOrder(order)
    }
    const note = this.#noteToOpen(order)
    const unlock = yield* this.#lock(record)
    try {
      const written = yield* attempt(waitFor((done) => this.#notes.write(vm, note, done)))
      this.#watch()
      must(written)
      const address = yield* waitFor<CopyAddress>((done) => copies.open(vm, record.host, done))
      return { isMissing: false, address }
    } finally {
      unlock()
    }
  }

  /**
   * Returns the VM of a `pair.open` request. Throws unless the site's log and the request agree on the state of the
   * VM's pair (its host and standby), and this host can act at once.
   */
  #checkOrder({ copy, epoch, n, vm }: Params<'pair.open'>): SiteVm {
    const { self, site } = this.#ports
    const record = site.state.vms[vm]
    const pair = record && pairOf(record)
    const isAgreed = pair?.n === n && pair.standby === self && pair.copy === copy && pair.state === 'behind'
    if (record === undefined || !isAgreed || compareEpochs(pair.epoch, epoch) !== 0)
      refuse({ code: 'STALE', what: `the pair of ${vm}`, expected: `${n}`, found: `${pair?.n}` })
    // The host may not know yet that its VM is gone. A new copy would be removed, or kept beside the last one, at once.
    if (!this.#ports.isReady() || this.#work.isRunning(vm) || this.#ports.isGone(vm)) refuse(busy(record))
    return record
  }

  /**
   * Returns the standby's record that is synced before the VM's synchronous copy opens. Also lifts the in-memory ban on
   * lease renewals if it belongs to a takeover that can never be committed.
   */
  #noteToOpen(order: Params<'pair.open'>): StandbyNote {
    const { incarnation, site } = this.#ports
    const { epoch, n, vm } = order
    // The proposed takeover (`takes`) is dropped from the record that bars lease renewals, because the site's log has a
    // later state of the pairing of host and standby, which voids that takeover.
    const { takes: _, ...bar } = this.#notes.of(vm)?.bar ?? { epoch, n: 0, generation: 0 }
    const generation = generationOf(site.state)
    const note = { vm, epoch, incarnation, generation, index: site.appliedIndex }
    const forced = this.#notes.of(vm)?.bar
    if (forced?.takes === undefined || !isBarred(forced, order)) return { ...note, bar }
    if (forced.generation === generation || this.#ports.hasGrant(vm)) return { ...note, bar: forced }
    // A takeover in an abandoned generation of the log is void. Its epoch may be later than any epoch of this log, and
    // would block every lease.
    this.#lessor.unbar(vm)
    return { ...note, bar: { epoch, n, generation } }
  }

  /**
   * Takes the VM over on an operator's order, whatever the state of its synchronous copy. Calls `done` once the
   * takeover is committed.
   */
  takeByForce(vm: VmId, done: Done<void>): void {
    const record = this.#ports.site.state.vms[vm]
    const copy = this.#ports.copies.of(vm)
    if (record === undefined || copy === undefined)
      return done(failed({ code: 'NOT_FOUND', what: 'synchronous copy', name: vm }))
    this.#runner.run(this.#take(record, copy, true), done)
  }

  /**
   * Returns whether the disks of this grant must come from this host's synchronous copy. The grant's `origin` normally
   * says so, but a log recovery may have lost it.
   */
  hasTaken({ disks, origin, vm }: Grant): boolean {
    const copy = this.#ports.copies.of(vm)
    const bar = this.#notes.of(vm)?.bar
    if (copy === undefined) return false
    if (origin !== undefined) return origin.id === copy.id
    if (!hasImages(disks, imagesOf(copy.point.disks))) return false
    const generation = generationOf(this.#ports.site.state)
    if (bar?.takes === copy.id) return bar.generation !== generation
    // The synchronous copy is also used if the takeover's record is missing after a recovery, because a restored data
    // folder may have lost that record too. Disks made from the images would lack every write that the copy has
    // received.
    return generation > 0 && this.#lessor.noteOf(vm) === undefined
  }

  /**
   * Turns this standby's synchronous copy into the VM's disks after a takeover. The takeover's local record is
   * required, because without it the copy may be an older copy from a backup.
   */
  promote(grant: Grant, done: Done<void>): void {
    const { copies } = this.#ports
    const { name, vm } = grant
    const copy = copies.of(vm)
    if (copy === undefined || this.#notes.of(vm)?.bar?.takes !== copy.id || !this.hasTaken(grant)) {
      const why = `the synchronous copy from which ${name} was to go on is not on this host`
      return done(
        failed({ code: 'USAGE', why, next: `godwit vm restore ${name}`, cause: { code: 'copy-lost' } }),
      )
    }
    this.#ports.unpack(copy.point, (read) => (read.ok ? copies.promote(vm, read.value, done) : done(read)))
  }

  /**
   * Starts the periodic check of the synchronous copies on this standby. The timer stops itself on a host without
   * copies.
   */
  #watch(): void {
    if (this.#isLooking) return
    this.#isLooking = true
    const timer = this.#runner.every(LOOK_MS, () => {
      this.#update()
      if (this.#notes.all().length > 0 || this.#ports.copies.all().length > 0 || this.#new.isBusy) return
      timer.cancel()
      this.#isLooking = false
      this.#ledSinceMs = Infinity
    })
  }

  #update(): void {
    const { clock, copies, site } = this.#ports
    this.#ledSinceMs = site.heardLeader() === '' ? Infinity : Math.min(this.#ledSinceMs, clock.nowMs())
    if (!this.#ports.isReady()) return
    this.#new.endAbandoned()
    this.#ports.followTpms()
    const due = copies.all().flatMap(({ vm }) => {
      const sight = this.#look(vm)
      const isGone = this.#ports.isGone(vm)
      if (isNeedless(sight, isGone)) this.#work.run(vm, (end) => copies.remove(vm, end))
      return sight.record !== undefined && !isGone && isTakeDue(sight) ? [sight.record] : []
    })
    // Takeovers run in start order. Until its takeover is committed, a VM that other VMs depend on still counts as
    // running on the lost host.
    if (due.length > 0) this.#work.run('takes', (end) => this.#runner.run(this.#takeDue(due), end))
    const orphans = this.#notes.all().filter(({ vm }) => copies.of(vm) === undefined)
    // The standby's records of missing copies are kept while a disk folder is unmounted. A copy in that folder could
    // not become the VM's disks without the record of its takeover.
    for (const { vm } of orphans) if (this.#ports.lookUpDisks(vm) !== 'unknown') this.#forget(vm)
  }

  *#takeDue(due: readonly SiteVm[]): Routine {
    for (const { id } of inStartOrder(due)) {
      const sight = this.#look(id)
      const copy = this.#ports.copies.of(id)
      if (sight.record === undefined || copy === undefined || !isTakeDue(sight)) continue
      // A VM that must stay apart from this VM may have come to this host since automatic takeover was turned on. The
      // log would then refuse the takeover.
      if (brokenAtHost(this.#ports.site.state, sight.self, sight.record, 'failover')) continue
      yield* attempt(this.#take(sight.record, copy, false))
    }
  }

  *#take(record: SiteVm, copy: Copy, force: boolean): Routine {
    const { copies, events, incarnation, self, site } = this.#ports
    const { epoch, host, id: vm, name } = record
    const n = pairOf(record)?.n ?? 0
    const generation = generationOf(site.state)
    const note = this.#notes.of(vm) ?? { vm, epoch, incarnation, generation, index: site.appliedIndex }
    const before = this.#notes.of(vm)?.bar
    // This standby's promise not to take the VM over under this lease is carried over, so that a failed forced takeover
    // cannot turn into an automatic takeover. The VM's host may have continued without the synchronous copy.
    const isWaived =
      isBarred(before, { epoch, n }) && (before?.takes === undefined || before.isWaived === true)
    const bar = { epoch, n, generation, takes: copy.id, ...(isWaived && { isWaived }) }
    const times = { atMs: Math.round(this.#ports.clock.wallMs()), stateMs: Math.round(copy.atMs) }
    const takeover = { from: this.#ports.nameOf(host), how: force ? 'copy' : 'lease', ...times } as const
    const attached = attachedTo(withoutMemory(copy.point))
    const origin = { id: copy.id, lineage: [], ...attached, isCopy: true, takeover }
    const take = { vm, epoch, n, host: self, disks: copy.point.disks, origin, ...(force && { force }) }
    const unlock = yield* this.#lock(record)
    try {
      yield* waitFor((done) => this.#lessor.bar({ ...note, bar }, done))
      yield* waitFor((done) => copies.close(vm, done))
      const read = { ...record }
      const obtain = (images: DiskState): Routine<boolean> => this.#obtain(copy, host, images)
      const spec = yield* findTakenSpec(site.state, { record: read, copy, force }, obtain)
      const { revision } = copy.point
      const entry = transition(site, { kind: 'pair-take', ...take }, { read, spec, revision })
      yield* waitFor((done) => this.#ports.propose(entry, done))
      if ('spec' in entry) events.record('vm-disks-of-copy', { vm, name })
    } finally {
      unlock()
    }
    const terms = { vm, name, from: this.#ports.nameOf(host) }
    if (force) events.record('vm-copy-forced', { ...terms, at: new Date(copy.atMs).toISOString() })
    else events.record('vm-failed-over', terms)
  }

  /** Downloads images, and returns whether they have arrived within OBTAIN_MS. */
  *#obtain({ point }: Copy, from: string, images: DiskState): Routine<boolean> {
    let fetched: Outcome<void> | undefined
    const download = this.#ports.fetch({ ...point, disks: [...images] }, from, (end) => (fetched = end))
    const outcome = yield* poll(OBTAIN_MS, () => fetched)
    download.release()
    return outcome?.ok === true
  }

  /** Keeps other work off the VM's standby copy until the result is called. It never waits, but fails with BUSY. */
  #lock(record: SiteVm): Routine<() => void> {
    if (this.#work.isRunning(record.id)) refuse(busy(record))
    return suspend((resume) => this.#work.run(record.id, resume))
  }

  #forget(vm: VmId): void {
    if (!this.#work.isRunning(vm)) this.#lessor.forget(vm)
  }

  /**
   * Closes a VM's synchronous copy that dates from before the data folder was replaced. Once its writes fail, the VM's
   * host makes a new copy.
   */
  #close(vm: VmId): void {
    const { copies } = this.#ports
    if (copies.of(vm) !== undefined) this.#work.run(vm, (end) => copies.close(vm, end))
  }

  #isArmed(vm: VmId): boolean {
    const { self, site } = this.#ports
    const record = site.state.vms[vm]
    return record !== undefined && isArmed(site.state, record) && record.pair?.standby === self
  }

  #look(vm: VmId): Sight {
    const { clock, copies, self, site } = this.#ports
    const nowMs = clock.nowMs()
    return {
      self,
      site: site.state,
      index: site.appliedIndex,
      record: site.state.vms[vm],
      note: this.#lessor.noteOf(vm),
      copy: copies.of(vm)?.id,
      hasGrant: this.#ports.hasGrant(vm),
      silentMs: this.#lessor.silentMs(vm),
      ledMs: nowMs - this.#ledSinceMs,
    }
  }
}

const busy = ({ name }: SiteVm): Failure => ({ code: 'BUSY', vm: name, by: 'other work on its copy' })
