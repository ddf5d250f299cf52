/**
 * The half of a failover between sites that runs on the VM's host. It looks at each VM that has or wants a lease, asks
 * host-rules.ts for the next steps, and performs them.
 *
 * Invariant: a lease is renewed only while the holder's replica is within the rule's rpo. So a guest that is frozen
 * when its lease ends has written for at most the rpo and SITE_LEASE_MS beyond that replica.
 */
import { because, type Reason } from '../../../../protocols/causes.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import {
  DISARM_STOP_MS,
  SITE_ARM_AFTER_MS,
  SITE_LEASE_DISARM_MS,
  SITE_LEASE_MS,
  SITE_LEASE_RENEW_MS,
} from '../../../../protocols/limits.ts'
import { type Done, ok } from '../../../../protocols/outcome.ts'
import { type Arming, compareArmings } from '../../../../protocols/pairs.ts'
import type { SiteLease } from '../../../../protocols/site-leases.ts'
import type { Grant } from '../../../../storage/records.ts'
import { forGossip } from '../../../base/reasons.ts'
import { attempt, poll, type Routine, Runner, suspend, waitFor } from '../../../base/routine.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import { generationOf } from '../../../state/recovery.ts'
import { armedIn } from '../../../state/site-leases.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import type { SiteFailoverMark } from '../../../vm/vm-marks.ts'
import { type Lease, Leases } from '../leases/leases.ts'
import { Streak } from '../leases/streak.ts'
import { placedBy } from '../pairing/paired-vm.ts'
import { chooseHolder } from './arming.ts'
import {
  bindingLease,
  isArmed,
  isKept,
  nextTerms,
  type Records,
  type Sight,
  type Step,
  stepsOf,
  unreleasedLease,
} from './host-rules.ts'
import type { SiteHostPorts } from './ports.ts'

/** The interval at which the VMs that have or want a lease are looked at. A step that has failed is repeated then. */
const LOOK_MS = 1_000
/** The pause before a holder that cannot start a VM is asked again. */
const ASK_AGAIN_MS = 10_000
/** For how long a VM may be unarmed before that is a problem. It allows for one late replica and the arming after it. */
const UNARMED_MS = 30_000

const SOON = because('temporary', `it is armed after ${SITE_ARM_AFTER_MS / 1_000} s without a fault`)
const OFF = because('other', 'its guest does not run')
const MANUAL = because('other', 'it no longer has failover: site')

/** What this process knows of one VM besides its records. */
type Watched = {
  readonly calm: Streak
  readonly fault: Streak
  /** The terms that this process has proposed last. */
  proposed?: Arming
  /** The last answer of a holder that could not take the VM. */
  refusal?: (Reason & { readonly untilMs: number }) | undefined
  isLifted: boolean
  mark?: SiteFailoverMark | undefined
}

export class SiteHost {
  readonly #ports: SiteHostPorts
  readonly #runner: Runner
  readonly #leases: Leases
  readonly #watched = new Map<VmId, Watched>()
  readonly #work = new SingleFlight()
  #renewedMs = -Infinity
  #isStopping = false

  constructor(ports: SiteHostPorts) {
    this.#ports = ports
    this.#runner = new Runner(ports.clock)
    this.#leases = new Leases({
      ...ports,
      tasks: this.#runner,
      leaseMs: SITE_LEASE_MS,
      leaseOf: (vm) => this.#leaseOf(vm),
      changed: () => this.update(),
    })
  }

  /** Disarms this host's VMs before the peer stops. Calls `done` once no guest has a fence, or after DISARM_STOP_MS. */
  disarm(done: () => void): void {
    this.#isStopping = true
    this.update()
    const isFree = (): boolean => this.#watched.values().every(({ isLifted }) => isLifted)
    this.#runner.run(poll(DISARM_STOP_MS, isFree), done)
  }

  stop(): void {
    this.#runner.stop()
  }

  update(): void {
    if (this.#watched.size > 0 || this.#ports.grants().some((grant) => this.#isConcerned(grant)))
      this.#runner.soon('update', 0, () => this.#update())
  }

  markOf(vm: VmId): SiteFailoverMark | undefined {
    return this.#watched.get(vm)?.mark
  }

  /** Returns why the VM may not start, move or be deleted yet, or undefined if no other site can take it over. */
  whyLeased(vm: VmId): Reason | undefined {
    const lease = this.#binding(vm)
    if (lease === undefined) return undefined
    const holder = lease.holder === undefined ? 'another site' : this.#ports.nameOf(lease.holder)
    const why = `it is armed, so ${holder} may have taken it over: it waits for ${holder} or a majority of the mesh`
    return because('maybe-elsewhere', why)
  }

  /** The holder that may take the VM when its lease ends. It is the empty text if a recovery has lost its name. */
  leasedFrom(vm: VmId): PeerId | undefined {
    const lease = this.#binding(vm)
    return lease && (lease.holder ?? '')
  }

  /** Whether the VM waits for its holder or the mesh, or will once its lease has ended. */
  isWaiting(vm: VmId): boolean {
    if (this.#binding(vm) === undefined) return false
    return this.#ports.links.of(vm) === undefined || this.markOf(vm)?.state === 'waits'
  }

  /** Ends the lease of a waiting VM, because an operator is sure that the holder has not taken it over and will not. */
  force(vm: VmId, done: Done<void>): void {
    const held = this.#leases.of(vm)
    if (held !== undefined && this.isWaiting(vm)) {
      const { events, grantOf, nameOf } = this.#ports
      const standby = held.lease.lessor === '' ? 'another site' : nameOf(held.lease.lessor)
      held.isWaived = true
      events.record('vm-lease-forced', { vm, name: grantOf(vm)?.name ?? vm, standby })
      this.update()
    }
    done(ok(undefined))
  }

  leaseEnd(vm: VmId): number | undefined {
    return this.#binding(vm) && this.#leases.endOf(vm)
  }

  usesFence(vm: VmId): boolean {
    return this.#leases.of(vm) !== undefined || this.#watched.get(vm)?.isLifted === false
  }

  #update(): void {
    const grants = this.#ports.grants().filter((grant) => this.#isConcerned(grant))
    for (const vm of this.#watched.keys())
      if (!grants.some((grant) => grant.vm === vm)) {
        this.#watched.delete(vm)
        this.#leases.of(vm)
      }
    if (grants.length === 0) return
    this.#runner.soon('look', LOOK_MS, () => this.#update())
    if (!this.#ports.isReady()) return
    for (const grant of grants) this.#advance(grant)
    this.#renew(grants)
  }

  #isConcerned(grant: Grant): boolean {
    if (specOf(grant).failover === 'site' || this.#watched.get(grant.vm)?.isLifted === false) return true
    const records = this.#recordsOf(grant)
    const { logged, siteGeneration, stored } = records
    const isUnstated = (logged ?? stored) !== undefined && (logged?.siteGeneration ?? 0) !== siteGeneration
    return isUnstated || unreleasedLease(records) !== undefined
  }

  /** Renews all leases every SITE_LEASE_RENEW_MS, and a lease that has no fence from this process at each look. */
  #renew(grants: readonly Grant[]): void {
    const { clock, links } = this.#ports
    const isDue = clock.nowMs() - this.#renewedMs >= SITE_LEASE_RENEW_MS - LOOK_MS / 2
    if (isDue) this.#renewedMs = clock.nowMs()
    const renewed = grants.filter((grant) => {
      const { vm } = grant
      const holder = this.#binding(vm)?.holder
      const isTimely = this.#ports.replicasOf(grant).some((each) => each.holder === holder && !each.whyLate)
      const isFirst =
        this.#leases.of(vm)?.isFenced === false && this.#leases.silentMs(vm) < SITE_LEASE_RENEW_MS
      return holder !== undefined && isTimely && links.of(vm) !== undefined && (isDue || isFirst)
    })
    this.#leases.renew(renewed.map(({ vm }) => vm))
  }

  #advance(grant: Grant): void {
    const { lacksDisks, links } = this.#ports
    const { vm } = grant
    const watched = this.#watch(vm)
    if (this.#binding(vm) !== undefined) watched.isLifted = false
    const choice = this.#choose(grant, watched)
    const sight = this.#look(grant, watched, typeof choice === 'string' ? choice : undefined)
    this.#report(grant, watched, sight, typeof choice === 'string' ? (watched.refusal ?? SOON) : choice)
    // If the VM's disks are lost, the replica is all that is left. The VM stays armed, so the holder takes it over.
    if (lacksDisks(vm) && links.of(vm) === undefined && sight.armed && grant.wanted === 'running') return
    for (const step of stepsOf(sight))
      this.#work.run(`${step} ${vm}`, (end) =>
        this.#runner.run(this.#perform(step, vm, sight, watched), (outcome) => {
          // A step that has changed nothing is repeated at the next look, and not at each change of the state.
          this.#runner.after(LOOK_MS / 2, end)
          if (outcome.ok) this.#ports.changed()
        }),
      )
  }

  /** Returns the holder for which the VM should be armed now, or the reason why it should not. */
  #choose(grant: Grant, { calm, refusal }: Watched): PeerId | Reason {
    const { vm } = grant
    const lessor = this.#binding(vm)?.holder
    const silentMs = lessor === undefined ? 0 : this.#leases.silentMs(vm)
    const runs = grant.wanted === 'running' && !grant.deleting && this.#ports.hasGuest(vm)
    const known = { lessor, silentMs, isStopping: this.#isStopping, replicas: this.#ports.replicasOf(grant) }
    const whyOff = specOf(grant).failover === 'site' ? (runs ? undefined : OFF) : MANUAL
    const choice = whyOff ?? chooseHolder({ ...this.#ports.conditionsOf(grant), ...known })
    const isCalm = calm.observe(typeof choice === 'string' ? choice : '', SITE_ARM_AFTER_MS) !== undefined
    if (typeof choice !== 'string' || lessor !== undefined) return choice
    if (refusal !== undefined && this.#ports.clock.nowMs() < refusal.untilMs) return refusal
    return isCalm ? choice : SOON
  }

  #look(grant: Grant, { isLifted }: Watched, holder: PeerId | undefined): Sight {
    const { isFenced, self, site } = this.#ports
    const held = this.#leases.of(grant.vm)
    return {
      ...this.#recordsOf(grant),
      isPlaced: placedBy(site.state, grant, self) !== undefined,
      isWanted: specOf(grant).failover === 'site',
      holder,
      isWaived: held?.isWaived === true,
      // The driver is asked too, because a guest that has started after the last renewal has no fence.
      isFenced: held?.isFenced === true && isFenced(grant.vm),
      isLifted,
    }
  }

  *#perform(step: Step, vm: VmId, sight: Sight, watched: Watched): Routine {
    const { links, proposeMesh, proposeSite } = this.#ports
    const { epoch, holder = '', meshGeneration: generation } = sight
    const n = unreleasedLease(sight)?.n ?? 0
    switch (step) {
      case 'lease':
        return yield* this.#lease(vm, nextTerms(sight, holder), watched)
      case 'arm':
        return void (yield* proposeMesh({ kind: 'lease-arm', vm, epoch, n, holder, generation }))
      case 'disarm':
        return void (yield* proposeMesh({ kind: 'lease-disarm', vm, epoch, n }))
      case 'ask-waiver':
        return yield* suspend((resume) => this.#leases.askWaiver(vm, this.#ports.waiverOf(vm, epoch), resume))
      case 'lift-fence':
        yield* waitFor((done) => links.fence(vm, undefined, done))
        watched.isLifted = this.#binding(vm) === undefined
        return
      case 'release':
        return void (yield* proposeSite({ kind: 'lease-set', vm, ...nextTerms(sight) }))
    }
  }

  /** Asks the holder whether it could start the VM, and then proposes the lease to the site's log. */
  *#lease(vm: VmId, terms: SiteLease, watched: Watched): Routine {
    const { clock, open, proposeSite } = this.#ports
    const refusal = yield* open(vm, terms)
    watched.refusal = refusal && { ...refusal, untilMs: clock.nowMs() + ASK_AGAIN_MS }
    if (refusal !== undefined) return
    watched.proposed = terms
    yield* attempt(proposeSite({ kind: 'lease-set', vm, ...terms }))
  }

  #report({ name, vm }: Grant, watched: Watched, sight: Sight, reason: Reason): void {
    const before = watched.mark
    const lease = bindingLease(sight)
    const state = stateOf(lease, sight, reason)
    const holder = lease?.holder ?? sight.holder
    const at = holder === undefined ? '' : this.#ports.nameOf(holder)
    const why = state === 'waits' ? (this.whyLeased(vm) ?? reason) : reason
    // A VM that cannot be disarmed is reported once the rest of its lease has passed, because the guest is frozen then.
    const afterMs = state === 'waits' ? SITE_LEASE_MS - SITE_LEASE_DISARM_MS : UNARMED_MS
    const since = watched.fault.observe(state === 'waits' || state === 'unarmed' ? state : '', afterMs)
    const shown = state === 'armed' ? { why: '' } : forGossip(why)
    watched.mark = sight.isWanted || lease ? { state, at, ...shown, ...(since && { since }) } : undefined
    if (JSON.stringify(before) === JSON.stringify(watched.mark)) return
    if (state === 'armed') this.#ports.events.record('vm-armed-for-site', { vm, name, holder: at })
    else if (before?.state === 'armed')
      this.#ports.events.record('vm-disarming', { vm, name, standby: before.at, why: reason.why })
    this.#ports.changed()
  }

  #watch(vm: VmId): Watched {
    const { clock } = this.#ports
    const isLifted = this.#leases.of(vm) === undefined
    const watched = this.#watched.get(vm) ?? { calm: new Streak(clock), fault: new Streak(clock), isLifted }
    this.#watched.set(vm, watched)
    return watched
  }

  #binding(vm: VmId): SiteLease | undefined {
    const grant = this.#ports.grantOf(vm)
    const isWaived = this.#leases.of(vm)?.isWaived === true
    return grant && bindingLease({ ...this.#recordsOf(grant), isWaived })
  }

  #leaseOf(vm: VmId): Lease | undefined {
    const grant = this.#ports.grantOf(vm)
    const lease = grant && unreleasedLease(this.#recordsOf(grant))
    if (lease === undefined) return undefined
    const proposed = this.#watched.get(vm)?.proposed
    const isNew = proposed !== undefined && compareArmings(proposed, lease) === 0
    return { epoch: lease.epoch, n: lease.n, lessor: lease.holder ?? '', isNew }
  }

  #recordsOf({ epoch, lease, vm }: Grant): Records {
    const { mesh, site } = this.#ports
    return {
      epoch,
      stored: lease,
      logged: site.state.vms[vm]?.lease,
      siteGeneration: generationOf(site.state),
      arming: mesh.state.armings?.[vm],
      armed: armedIn(mesh.state, vm),
      meshGeneration: generationOf(mesh.state),
    }
  }
}

function stateOf(lease: SiteLease | undefined, sight: Sight, reason: Reason): SiteFailoverMark['state'] {
  if (lease === undefined) return reason === OFF || reason === MANUAL ? 'off' : 'unarmed'
  if (!isKept(lease, sight)) return 'waits'
  return isArmed(lease, sight) ? 'armed' : 'unarmed'
}
