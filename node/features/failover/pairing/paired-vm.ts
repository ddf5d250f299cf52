/**
 * Tracks one VM of this host that has or should have a synchronous copy. It computes the input for host-rules.ts, and
 * the state that operators see.
 */
import { compareEpochs } from '../../../../protocols/epoch.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import { ARM_AFTER_MS, COPY_FAULT_MS, LEASE_DISARM_MS, LEASE_MS } from '../../../../protocols/limits.ts'
import type { Pair } from '../../../../protocols/pairs.ts'
import type { PairNote } from '../../../../storage/pair-records.ts'
import type { Grant } from '../../../../storage/records.ts'
import { pairOf } from '../../../state/pair-status.ts'
import { generationOf } from '../../../state/recovery.ts'
import type { SiteState, SiteVm } from '../../../state/site.ts'
import type { CopyMark } from '../../../vm/vm-marks.ts'
import { type Conditions, SOON, whyNotArmed } from './arming.ts'
import { CatchUp } from './catch-up.ts'
import { IN_DOUBT, isInDoubt, type Sight } from './host-rules.ts'
import type { Leases } from '../leases/leases.ts'
import { Streak } from '../leases/streak.ts'
import type { HostPorts, Wish } from './ports.ts'
import { StandbyChoice } from './standby-choice.ts'
import { atHost, because, type Reason } from '../../../../protocols/causes.ts'
import { forGossip, reasonOf } from '../../../base/reasons.ts'

/**
 * The time for which a guest is kept unlinked from its synchronous copy for a caller that got BUSY. The caller retries
 * within this time.
 */
const ASK_AGAIN_MS = 5_000

export class PairedVm {
  readonly catchUp: CatchUp
  /** The state of the VM's link to its synchronous copy, of its lease and of its standby at the latest call of `look`. */
  sight: Sight | undefined
  isUnpairing = false
  readonly #ports: HostPorts
  readonly #choice: StandbyChoice
  /**
   * The operations that need the guest unlinked from its synchronous copy: their reason, how many are in progress, and
   * until when a retry is expected.
   */
  readonly #alone = { why: '', count: 0, untilMs: 0 }
  readonly #calm: Streak
  #isAutomatic = false
  /** The way in which the VM's protection falls short of its spec, and the time at which that began. */
  readonly #fault: Streak
  /** Why the VM's synchronous copy fell behind. It is set until the copy has caught up. */
  #whyBroken: string | undefined

  constructor(ports: HostPorts, note: PairNote | undefined) {
    this.#ports = ports
    this.#calm = new Streak(ports.clock)
    this.#fault = new Streak(ports.clock)
    this.catchUp = new CatchUp(ports, note)
    this.#choice = new StandbyChoice(ports, note?.standby)
  }

  askAlone(why: string): void {
    Object.assign(this.#alone, { why, untilMs: this.#ports.clock.nowMs() + ASK_AGAIN_MS })
  }

  /** Keeps the guest unlinked from its synchronous copy until the returned function is called. */
  keepAlone(why: string): () => void {
    Object.assign(this.#alone, { why, count: this.#alone.count + 1, untilMs: 0 })
    return () => void this.#alone.count--
  }

  look(grant: Grant, note: PairNote | undefined, leases: Leases, isStopping: boolean): Sight {
    const { incarnation, links, self, site } = this.#ports
    const { catchUp } = this
    const { epoch, vm } = grant
    const record = placedBy(site.state, grant, self)
    const link = links.of(vm)
    const wish = this.#ports.wishOf(grant)
    if (record !== undefined && this.#choice.update(record, wish, catchUp.failure?.sinceMs))
      catchUp.forgetFailures()
    if (link?.state !== 'paired') catchUp.isSettled = false
    if (link?.state === 'broken') this.#whyBroken = link.why
    else if (link?.state === 'paired') this.#whyBroken = undefined
    const hasRoom =
      wish?.isAutomatic === true && (record ? this.#choice.hasRoom(record) : note?.reserves === true)
    const held = leases.of(vm)
    this.#isAutomatic = wish?.isAutomatic === true
    this.sight = {
      vm,
      epoch,
      incarnation,
      note,
      generation: generationOf(site.state),
      isPlaced: record !== undefined,
      agreed: record && pairOf(record),
      link,
      standby: this.#choice.host,
      copy: catchUp.copy,
      reserves: hasRoom,
      whyAlone: this.#whyAlone(grant, note, wish),
      whyNotArmed: this.#whyNotArmed(
        record,
        wish,
        { hasRoom, isStopping, isStandbyStopping: held?.isEnding === true, silentMs: leases.silentMs(vm) },
        note,
      ),
      isSettled: catchUp.isSettled,
      isFenced: held?.isFenced === true,
      isWaived: held?.isWaived === true,
      isInDoubt: isInDoubt({ incarnation, link, note }, site.state, self),
      lacksDisks: this.#ports.lacksDisks(vm),
    }
    return this.sight
  }

  /** Returns the state of the VM's synchronous copy as operators see it, or undefined for a VM that should have no copy. */
  mark(): CopyMark | undefined {
    const mark = this.#state()
    const isWell = mark?.state === 'in-sync' && !this.#isAutomatic
    const kind = mark === undefined || isWell ? '' : FAULTS[mark.state]
    // A VM whose automatic takeover cannot be turned off is reported once the rest of the lease has passed, because the
    // guest is frozen then.
    const afterMs = kind === 'waits' ? LEASE_MS - LEASE_DISARM_MS : COPY_FAULT_MS
    const since = this.#fault.observe(kind, afterMs)
    if (mark === undefined) return undefined
    const { cause, ...shown } = mark
    return {
      ...shown,
      // A synchronous copy without a fault needs no advice for operators, so its reports carry no cause.
      ...(kind !== '' && { cause }),
      ...(this.#isAutomatic && { isAutomatic: true }),
      ...(since && { since }),
    }
  }

  #state(): CopyMark | undefined {
    const { sight } = this
    if (sight?.isInDoubt === true) return { state: 'disarming', at: '', ...IN_DOUBT }
    if (sight === undefined || (sight.whyAlone === NOT_WANTED && sight.note?.lease === undefined))
      return undefined
    const { agreed, link, note, standby = note?.lease?.standby } = sight
    const at = standby === undefined ? '' : this.#ports.nameOf(standby)
    const mark = (state: CopyMark['state'], reason: Reason): CopyMark => ({ state, at, ...forGossip(reason) })
    if (note?.state === 'armed' && isSame(note, agreed)) return { state: 'armed', at, why: '' }
    if (note?.lease !== undefined && note.state !== 'armed')
      return mark('disarming', because('maybe-elsewhere', `it needs ${at} or a majority of its site`))
    if (note !== undefined && note.state !== 'behind') return mark('in-sync', sight.whyNotArmed ?? SOON)
    if (link === undefined) return { state: 'off', at, why: 'its guest does not run' }
    if (standby === undefined) return mark('out-of-sync', this.#choice.why)
    const away = this.#ports.whyAway(standby)
    const failure = this.catchUp.failure?.failure
    const fault = sight.whyAlone ?? (away && atHost(at, away)) ?? (failure && whyFailing(at, failure))
    if (fault !== undefined && link.state !== 'catching-up') return mark('out-of-sync', fault)
    if (this.#whyBroken !== undefined) return mark('catching-up', because('temporary', this.#whyBroken))
    return mark('catching-up', because('catching-up', 'its copy is catching up'))
  }

  #whyAlone({ vm }: Grant, note: PairNote | undefined, wish: Wish | undefined): Reason | undefined {
    const { clock, links } = this.#ports
    const link = links.of(vm)
    if (wish === undefined) return NOT_WANTED
    if (this.#alone.count > 0 || clock.nowMs() < this.#alone.untilMs)
      return because('temporary', this.#alone.why)
    const isUnsettled = link?.state === 'paired' && note?.state === 'behind'
    const isEnding = this.isUnpairing && link?.state === 'paired'
    const why = link?.whyUnable ?? this.#ports.whyAlone(vm)
    return why ?? (isEnding || (isUnsettled && this.catchUp.session === undefined) ? REOPENED : undefined)
  }

  #whyNotArmed(
    record: SiteVm | undefined,
    wish: Wish | undefined,
    known: Pick<Conditions, 'hasRoom' | 'isStandbyStopping' | 'isStopping' | 'silentMs'>,
    note: PairNote | undefined,
  ): Reason | undefined {
    const { self } = this.#ports
    const { host } = this.#choice
    const why = whyNotArmed({
      ...known,
      isAutomatic: wish?.isAutomatic === true,
      isMoving: record?.move !== undefined,
      standby: host === undefined ? 'no host' : this.#ports.nameOf(host),
      whyHostAway: this.#ports.whyAway(self),
      whyStandbyAway: host === undefined ? undefined : this.#ports.whyAway(host),
      whyRuledOut: record && this.#choice.whyRuledOut(record),
      whyUnprepared: this.#choice.whyUnprepared(),
      whyNoMajority: this.#ports.whyNoMajority(),
    })
    const isCalm = this.#calm.observe(why === undefined ? 'calm' : '', ARM_AFTER_MS) !== undefined
    if (why !== undefined || note?.state === 'armed') return why
    return isCalm && this.#choice.hasAnswered() ? undefined : SOON
  }
}

const FAULTS = {
  armed: '',
  off: '',
  'in-sync': 'unarmed',
  disarming: 'waits',
  'catching-up': 'behind',
  'out-of-sync': 'behind',
} as const satisfies Record<CopyMark['state'], string>

const REOPENED = because('temporary', 'its copy is opened again')
const NOT_WANTED = because('other', 'it is to have no synchronous copy')

const whyFailing = (standby: string, failure: Failure): Reason =>
  failure.code === 'STALE'
    ? atHost(standby, because('disk-full', 'does not keep up with the log of its site; its disk may be full'))
    : reasonOf(failure)

/** Returns the VM's record in the site's state, if it names this host under the same epoch as the grant. */
export function placedBy({ vms }: SiteState, { epoch, vm }: Grant, self: string): SiteVm | undefined {
  const record = vms[vm]
  return record?.host === self && compareEpochs(record.epoch, epoch) === 0 ? record : undefined
}

const isSame = (note: PairNote, agreed: Pair | undefined): boolean => agreed?.n === note.n
