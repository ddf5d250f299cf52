/**
 * The half of a lease that runs on the VM's host (lease-rules.ts). It renews the leases of this host's guests at their
 * lessors, and extends their fences, the deadlines at which the guests are frozen.
 *
 * Invariant: a fence ends `leaseMs` after a confirmed renewal was *sent*. The lessor counts from when it confirms,
 * which is later.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import type { Done } from '../../../../protocols/outcome.ts'
import { type Arming, compareArmings } from '../../../../protocols/pairs.ts'
import type { Tasks } from '../../../base/tasks.ts'
import type { Links } from '../../../drivers/pairing.ts'

export type Lease = Arming & {
  readonly lessor: PeerId
  /** Whether this process has asked for the lease, so that the VM cannot be armed before the first renewal. */
  readonly isNew: boolean
}

export type Renewal = Arming & { readonly vm: VmId }
export type Renewed = { readonly confirmed: readonly VmId[]; readonly isStopping?: boolean }

type Ports = {
  readonly clock: Clock
  readonly tasks: Tasks
  readonly links: Pick<Links, 'fence'>
  readonly leaseMs: number
  leaseOf(vm: VmId): Lease | undefined
  /**
   * Sends one request for renewals. Its timeout should be `leaseMs`, because a late answer is useful until the lease
   * that it confirms has ended.
   */
  askRenewal(lessor: PeerId, leases: Renewal[], done: Done<Renewed>): void
  changed(): void
}

/** The in-memory state of one lease. */
type Held = {
  readonly lease: Lease
  /** The time at which the newest lease renewal that the lessor has confirmed was sent. */
  renewedMs: number
  /** The time at which this process first had the lease. */
  readonly sinceMs: number
  isFenced: boolean
  /** Whether the lessor has promised never to take the VM over under this lease. */
  isWaived: boolean
  /** Whether the lessor has announced that its peer is about to stop. */
  isEnding: boolean
}

export class Leases {
  readonly #ports: Ports
  readonly #held = new Map<VmId, Held>()

  constructor(ports: Ports) {
    this.#ports = ports
  }

  of(vm: VmId): Held | undefined {
    const lease = this.#ports.leaseOf(vm)
    const known = this.#held.get(vm)
    if (lease === undefined) return void this.#held.delete(vm)
    if (known !== undefined && compareArmings(known.lease, lease) === 0) return known
    const sinceMs = this.#ports.clock.nowMs()
    const held = { lease, sinceMs, renewedMs: -Infinity, isFenced: false, isWaived: false, isEnding: false }
    this.#held.set(vm, held)
    return held
  }

  /**
   * Returns how long this process has waited for the lessor to confirm a renewal of the VM's lease, or 0 if the VM has
   * no lease.
   */
  silentMs(vm: VmId): number {
    const held = this.of(vm)
    return held === undefined ? 0 : this.#ports.clock.nowMs() - Math.max(held.renewedMs, held.sinceMs)
  }

  /**
   * Returns the time until which the lease lets the guest run, or undefined if it sets no limit. The time is -Infinity
   * while only an earlier process of this peer has known it.
   */
  endOf(vm: VmId): number | undefined {
    const held = this.of(vm)
    if (held === undefined || (held.lease.isNew && held.renewedMs === -Infinity)) return undefined
    return held.renewedMs + this.#ports.leaseMs
  }

  /** Sends each lessor one request to renew the leases of these VMs, even if the previous request is unanswered. */
  renew(vms: readonly VmId[]): void {
    const wanted = vms.flatMap((vm) => {
      const held = this.of(vm)
      return held === undefined ? [] : [{ vm, held }]
    })
    for (const [lessor, some] of Map.groupBy(wanted, ({ held }) => held.lease.lessor))
      this.#renewAt(lessor, some)
  }

  /** Asks the lessor, by `ask`, for its promise never to take the VM over under the guest's current lease. */
  askWaiver(
    vm: VmId,
    ask: (lease: Lease, done: Done<{ isWaived: boolean }>) => void,
    done: () => void,
  ): void {
    const held = this.of(vm)
    if (held === undefined) return done()
    ask(held.lease, (outcome) => {
      done()
      held.isWaived ||= outcome.ok && outcome.value.isWaived
      if (held.isWaived) this.#ports.changed()
    })
  }

  #renewAt(lessor: PeerId, some: readonly { vm: VmId; held: Held }[]): void {
    const { clock, tasks } = this.#ports
    const leases = some.map(({ held: { lease }, vm }) => ({ vm, epoch: lease.epoch, n: lease.n }))
    const sentMs = clock.nowMs()
    this.#ports.askRenewal(
      lessor,
      leases,
      tasks.guard((outcome) => {
        const confirmed = new Set(outcome.ok ? outcome.value.confirmed : [])
        for (const { held, vm } of some) if (confirmed.has(vm)) this.#extend(vm, held, sentMs)
        if (!outcome.ok || outcome.value.isStopping !== true) return
        for (const { held } of some) held.isEnding = true
        this.#ports.changed()
      }),
    )
  }

  #extend(vm: VmId, held: Held, sentMs: number): void {
    if (this.of(vm) !== held || sentMs <= held.renewedMs) return
    held.renewedMs = sentMs
    this.#ports.links.fence(vm, sentMs + this.#ports.leaseMs, (outcome) => {
      if (!outcome.ok || held.isFenced) return
      held.isFenced = true
      this.#ports.changed()
    })
  }
}
