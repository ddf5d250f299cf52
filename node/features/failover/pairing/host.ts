/**
 * The half of a pair that runs on the VM's host. It looks at each VM (paired-vm.ts), asks host-rules.ts for the next steps, and performs them.
 *
 *     ../leases/  renewals and fences      catch-up.ts   how a copy gets in sync      arming.ts   when a VM is armed
 */
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { DISARM_STOP_MS, LEASE_MS, LEASE_RENEW_MS } from '../../../../protocols/limits.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import { pairNote, type PairNote } from '../../../../storage/pair-records.ts'
import type { Grant } from '../../../../storage/records.ts'
import { poll, Runner } from '../../../base/routine.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import { pairOf, standbyOf } from '../../../state/pair-status.ts'
import type { CopyMark } from '../../../vm/vm-marks.ts'
import { IN_DOUBT, isForgotten, isFree, isInDoubt, type Sight, type Step, stepsOf } from './host-rules.ts'
import { type Lease, Leases } from '../leases/leases.ts'
import { Notes } from '../leases/notes.ts'
import { PairedVm, placedBy } from './paired-vm.ts'
import type { HostPorts } from './ports.ts'
import { because, type Reason } from '../../../../protocols/causes.ts'

/**
 * The retry delay after a step in pairing a VM with its standby has changed nothing. It is far shorter than the VM's
 * lease, because a guest may be waiting for the step.
 */
const AGAIN_MS = 200

export class PairHost {
  readonly #ports: HostPorts
  readonly #runner: Runner
  readonly #notes: Notes<PairNote>
  readonly #leases: Leases
  /** The records that an earlier process of this peer has written. */
  readonly #inherited: readonly PairNote[]
  readonly #vms = new Map<VmId, PairedVm>()
  /** The last reported state of each VM's synchronous copy. */
  readonly #marks = new Map<VmId, CopyMark>()
  readonly #work = new SingleFlight()
  #isStopping = false

  constructor(ports: HostPorts) {
    this.#ports = ports
    this.#runner = new Runner(ports.clock)
    this.#notes = new Notes(ports.store, 'pair', pairNote)
    this.#inherited = this.#notes.all()
    this.#leases = new Leases({
      clock: ports.clock,
      tasks: this.#runner,
      links: ports.links,
      leaseMs: LEASE_MS,
      leaseOf: (vm) => this.#leaseOf(vm),
      askRenewal: (standby, leases, done) =>
        ports.rpc.call(standby, 'pair.renew', { leases }, done, { timeoutMs: LEASE_MS }),
      changed: () => this.update(),
    })
    ports.links.onChange(() => this.update())
  }

  /** Starts to renew leases. Call it before the guests are adopted, because their leases are already running out. */
  start(): void {
    this.#runner.nowAndEvery(LEASE_RENEW_MS, () => {
      this.renew()
      this.update()
    })
  }

  /**
   * Turns off the automatic takeover of this host's VMs before the peer stops. Calls `done` once no guest has a lease,
   * or after DISARM_STOP_MS.
   */
  disarm(done: () => void): void {
    this.#isStopping = true
    const isHeld = (): boolean =>
      this.#notes.all().every(({ lease, vm }) => !lease && this.#ports.links.of(vm)?.isFenced !== true)
    this.update()
    this.#runner.run(poll(DISARM_STOP_MS, isHeld), done)
  }

  stop(): void {
    this.#runner.stop()
  }

  /**
   * Renews the leases of all of this host's VMs with their standbys at once. Call it when a standby has connected,
   * because that standby may have missed renewals. The lease of a VM without a guest is left to expire.
   */
  renew(): void {
    const isRenewed = (vm: VmId): boolean => !this.#ports.isReady() || this.#ports.links.of(vm) !== undefined
    if (!this.#runner.isStopped)
      this.#leases.renew(this.#notes.all().flatMap(({ vm }) => (isRenewed(vm) ? vm : [])))
  }

  update(): void {
    this.#runner.soon('update', 0, () => this.#update())
  }

  markOf(vm: VmId): CopyMark | undefined {
    return this.#marks.get(vm)
  }

  /**
   * Returns why the VM's guest may not start yet, or undefined if it may. A newly started guest would write to its
   * disks without updating their synchronous copy.
   */
  whyNoStart(grant: Grant): Reason | undefined {
    const { incarnation, self, site } = this.#ports
    const note = this.#notes.of(grant.vm)
    const record = placedBy(site.state, grant, self)
    if (this.#isInDoubt(grant.vm)) return IN_DOUBT
    if (isFree(note) && !isForgotten({ note, incarnation, agreed: record && pairOf(record) }))
      return undefined
    if (note?.lease === undefined) return because('temporary', 'its copy is being recorded as out of sync')
    const standby = this.#ports.nameOf(note.lease.standby)
    return because(
      'maybe-elsewhere',
      `it is armed, so ${standby} may have taken it over: it waits for a majority of its site`,
    )
  }

  /** The standby that may take the VM when its lease ends. */
  leasedFrom(vm: VmId): PeerId | undefined {
    return this.#notes.of(vm)?.lease?.standby
  }

  leaseEnd(vm: VmId): number | undefined {
    return this.#leases.endOf(vm)
  }

  usesFence(vm: VmId): boolean {
    return this.leasedFrom(vm) !== undefined
  }

  /** Whether the VM waits for its standby or a majority, or will once its lease has ended. */
  isWaiting(vm: VmId): boolean {
    const note = this.#notes.of(vm)
    return this.#isInDoubt(vm) || (note?.lease !== undefined && note.state !== 'armed')
  }

  /**
   * Drops the failover lease of a VM that is waiting to start, because an operator is sure that the standby has not
   * taken the VM over and will not. Succeeds at once if the VM is not waiting.
   */
  force(vm: VmId, done: Done<void>): void {
    const note = this.#isInDoubt(vm) ? this.#freshNote(vm) : this.#notes.of(vm)
    if (note === undefined || !this.isWaiting(vm)) return done(ok(undefined))
    const { lease, ...held } = note
    this.#write(vm, held, (outcome) => {
      const name = this.#ports.site.state.vms[vm]?.name ?? vm
      const standby = lease === undefined ? 'its standby' : this.#ports.nameOf(lease.standby)
      if (outcome.ok) this.#ports.events.record('vm-lease-forced', { vm, name, standby })
      done(outcome)
    })
  }

  /**
   * Keeps a guest unpaired (not linked to its synchronous copy) for an operation that requires that. If the guest is
   * unpaired, it stays so until the returned callback is called in place of `done`. Otherwise `done` gets BUSY, and the
   * guest is unpaired for the caller's next attempt.
   */
  whileAlone<T>(vm: VmId, why: string, done: Done<T>): Done<T> | undefined {
    const paired = this.#pairedOf(vm)
    const isLinked = (this.#ports.links.of(vm)?.state ?? 'alone') !== 'alone'
    if (isLinked || !isFree(this.#notes.of(vm))) {
      paired.askAlone(why)
      this.update()
      done(failed({ code: 'BUSY', vm, by: 'its synchronous copy' }))
      return undefined
    }
    const end = paired.keepAlone(why)
    return (outcome) => {
      end()
      done(outcome)
    }
  }

  #leaseOf(vm: VmId): Lease | undefined {
    const note = this.#notes.of(vm)
    if (note?.lease === undefined) return undefined
    const { epoch, n, standby } = note.lease
    const isNew = note.state === 'armed' && !this.#inherited.some(({ lease }) => lease === note.lease)
    return { epoch, n, lessor: standby, isNew }
  }

  #isInDoubt(vm: VmId): boolean {
    const { incarnation, links, self, site } = this.#ports
    return isInDoubt({ incarnation, link: links.of(vm), note: this.#notes.of(vm) }, site.state, self)
  }

  /**
   * Returns a new record of the VM's standby and lease (the pair record), which replaces the record in a data folder
   * restored from a backup. It has a higher sequence number than all known states of the pair, and names no synchronous
   * copy.
   */
  #freshNote(vm: VmId): PairNote | undefined {
    const { incarnation, site } = this.#ports
    const epoch = this.#ports.grants().find((grant) => grant.vm === vm)?.epoch
    const n = Math.max(this.#notes.of(vm)?.n ?? 0, site.state.vms[vm]?.pair?.n ?? 0) + 1
    return epoch && { vm, epoch, n, state: 'behind', reserves: false, incarnation }
  }

  #pairedOf(vm: VmId): PairedVm {
    const paired = this.#vms.get(vm) ?? new PairedVm(this.#ports, this.#notes.of(vm))
    this.#vms.set(vm, paired)
    return paired
  }

  #update(): void {
    const { links, site } = this.#ports
    if (!this.#ports.isReady()) return
    const grants = new Map(this.#ports.grants().map((grant) => [grant.vm, grant]))
    for (const [vm, grant] of grants) {
      const record = site.state.vms[vm]
      const isPaired = this.#notes.of(vm) ?? (record && standbyOf(record)) ?? this.#ports.wishOf(grant)
      // A guest with an enforced lease is handled even if no standby is recorded for it, because a restored data folder
      // and a restored log may both predate its pairing.
      const isFenced = links.of(vm)?.isFenced === true
      if ((isPaired !== undefined || isFenced) && !this.#notes.isWriting(vm)) this.#advance(grant)
    }
    for (const vm of this.#vms.keys()) if (!grants.has(vm)) this.#vms.delete(vm)
    for (const vm of this.#marks.keys()) if (!grants.has(vm)) this.#marks.delete(vm)
    for (const { vm } of this.#notes.all())
      if (!grants.has(vm) && links.of(vm) === undefined) this.#notes.write(vm, undefined, () => {})
  }

  #look(grant: Grant): Sight {
    const { vm } = grant
    return this.#pairedOf(vm).look(grant, this.#notes.of(vm), this.#leases, this.#isStopping)
  }

  #advance(grant: Grant): void {
    const { vm } = grant
    const sight = this.#look(grant)
    const steps = stepsOf(sight)
    if (steps[0]?.kind !== 'write') this.#report(grant)
    for (const step of steps)
      this.#work.run(`${step.kind} ${vm}`, (end) =>
        this.#perform(step, sight, grant, () => {
          end()
          this.#runner.soon('again', AGAIN_MS, () => this.#update())
        }),
      )
  }

  #perform(step: Step, { generation, note, vm }: Sight, grant: Grant, done: () => void): void {
    const { links } = this.#ports
    const { catchUp } = this.#pairedOf(vm)
    if (step.kind === 'write') return this.#write(vm, step.note, done)
    if (note === undefined) return done()
    const { lease: _, incarnation: __, ...terms } = note
    const isWanted = (): boolean =>
      this.#notes.of(vm) === note &&
      !this.#notes.isWriting(vm) &&
      stepsOf(this.#look(grant)).some(({ kind }) => kind === 'pair')
    switch (step.kind) {
      case 'propose':
        return this.#ports.propose({ kind: 'pair-set', ...terms, generation }, done)
      case 'ask-waiver':
        return this.#leases.askWaiver(
          vm,
          ({ epoch, lessor, n }, told) =>
            this.#ports.rpc.call(lessor, 'pair.waive', { vm, epoch, n, holds: grant.epoch }, told),
          done,
        )
      case 'lift-fence':
        return links.fence(vm, undefined, done)
      case 'unpair':
        return this.#unpair(vm, done)
      case 'pair':
        return catchUp.isDue ? catchUp.advance(note, isWanted, done) : done()
      case 'settle':
        return catchUp.isDue ? catchUp.settle(note, done) : done()
    }
  }

  /**
   * Unlinks a guest from its synchronous copy. The driver may be slow, so `isUnpairing` keeps a new state of the
   * pairing with the standby from relying on a link that is about to end.
   */
  #unpair(vm: VmId, done: () => void): void {
    const paired = this.#pairedOf(vm)
    paired.isUnpairing = true
    this.#ports.links.unpair(vm, () => {
      paired.isUnpairing = false
      done()
    })
  }

  #write(vm: VmId, note: PairNote, done: Done<void>): void {
    const had = this.#notes.of(vm)?.lease
    const written: Done<void> = (outcome) => {
      done(outcome)
      if (!outcome.ok) return
      // The fence, which freezes the guest when its lease ends, is lifted directly. That also covers a guest that the
      // driver cannot adopt.
      if (had !== undefined && note.lease === undefined) this.#ports.links.fence(vm, undefined, () => {})
      if (had === undefined && note.lease !== undefined) this.renew()
      this.#ports.changed()
      this.update()
    }
    this.#notes.write(vm, note, this.#runner.guard(written))
  }

  #report({ name, vm }: Grant): void {
    const before = this.#marks.get(vm)
    const mark = this.#pairedOf(vm).mark()
    if (mark === undefined) this.#marks.delete(vm)
    else this.#marks.set(vm, mark)
    if (JSON.stringify(before) === JSON.stringify(mark)) return
    if (mark !== undefined && before?.state !== mark.state)
      this.#ports.events.record(EVENTS[mark.state], { vm, name, standby: mark.at, why: mark.why })
    this.#ports.changed()
  }
}

const EVENTS = {
  armed: 'vm-armed',
  'in-sync': 'copy-in-sync',
  disarming: 'vm-disarming',
  'catching-up': 'copy-behind',
  off: 'copy-behind',
  'out-of-sync': 'copy-out-of-sync',
} as const satisfies Record<CopyMark['state'], string>
