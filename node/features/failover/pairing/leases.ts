/**
 * Renews the leases of this host's guests at their standbys, and extends their fences, the deadlines at which the
 * guests are frozen.
 *
 * Invariant: a fence ends LEASE_MS after a confirmed renewal was *sent*. The standby counts from when it confirms,
 * which is later.
 */
import { compareEpochs, type Epoch } from '../../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { LEASE_MS } from '../../../../protocols/limits.ts'
import type { PairNote } from '../../../../storage/pair-records.ts'
import type { Tasks } from '../../../base/tasks.ts'
import type { Notes } from './notes.ts'
import type { HostPorts } from './ports.ts'

type Lease = NonNullable<PairNote['lease']>

/** The in-memory state of one lease. */
type Held = {
  readonly lease: Lease
  /** The time at which the newest lease renewal that the standby has confirmed was sent. */
  renewedMs: number
  /** The time at which this process first had the guest's lease from its standby. */
  readonly sinceMs: number
  isFenced: boolean
  isWaived: boolean
  /** Whether the standby has announced that its peer is about to stop. */
  isEnding: boolean
}

export class Leases {
  readonly #ports: HostPorts
  readonly #notes: Notes<PairNote>
  readonly #tasks: Tasks
  readonly #changed: () => void
  readonly #held = new Map<VmId, Held>()

  constructor(ports: HostPorts, notes: Notes<PairNote>, tasks: Tasks, changed: () => void) {
    this.#ports = ports
    this.#notes = notes
    this.#tasks = tasks
    this.#changed = changed
  }

  of(vm: VmId): Held | undefined {
    const lease = this.#notes.of(vm)?.lease
    const known = this.#held.get(vm)
    if (lease === undefined) return void this.#held.delete(vm)
    if (known?.lease.n === lease.n && compareEpochs(known.lease.epoch, lease.epoch) === 0) return known
    const sinceMs = this.#ports.clock.nowMs()
    const held = { lease, sinceMs, renewedMs: -Infinity, isFenced: false, isWaived: false, isEnding: false }
    this.#held.set(vm, held)
    return held
  }

  /**
   * Returns how long this process has waited for the standby to confirm a renewal of the VM's lease, or 0 if the VM has
   * no lease.
   */
  silentMs(vm: VmId): number {
    const held = this.of(vm)
    return held === undefined ? 0 : this.#ports.clock.nowMs() - Math.max(held.renewedMs, held.sinceMs)
  }

  /**
   * Sends each standby one request to renew the leases of this host's VMs, even if the previous request is unanswered.
   * The lease of a VM without a guest is left to expire.
   */
  renew(): void {
    const { links } = this.#ports
    const wanted = this.#notes.all().flatMap(({ vm }) => {
      const held = this.of(vm)
      return held === undefined || (this.#ports.isReady() && links.of(vm) === undefined) ? [] : [{ vm, held }]
    })
    for (const [standby, some] of Map.groupBy(wanted, ({ held }) => held.lease.standby))
      this.#renewAt(standby, some)
  }

  /** Asks the standby for its promise never to take the VM over under the guest's current lease. */
  askWaiver(vm: VmId, holds: Epoch, done: () => void): void {
    const held = this.of(vm)
    if (held === undefined) return done()
    const { epoch, n, standby } = held.lease
    this.#ports.rpc.call(standby, 'pair.waive', { vm, epoch, n, holds }, (outcome) => {
      done()
      held.isWaived ||= outcome.ok && outcome.value.isWaived
      if (held.isWaived) this.#changed()
    })
  }

  #renewAt(standby: PeerId, some: readonly { vm: VmId; held: Held }[]): void {
    const { clock, rpc } = this.#ports
    const leases = some.map(({ held: { lease }, vm }) => ({ vm, epoch: lease.epoch, n: lease.n }))
    const sentMs = clock.nowMs()
    rpc.call(
      standby,
      'pair.renew',
      { leases },
      this.#tasks.guard((outcome) => {
        const confirmed = new Set(outcome.ok ? outcome.value.confirmed : [])
        for (const { held, vm } of some) if (confirmed.has(vm)) this.#extend(vm, held, sentMs)
        if (!outcome.ok || !outcome.value.isStopping) return
        for (const { held } of some) held.isEnding = true
        this.#changed()
      }),
      // The timeout is the length of a lease, because a late answer is useful until the lease that it confirms has
      // ended.
      { timeoutMs: LEASE_MS },
    )
  }

  #extend(vm: VmId, held: Held, sentMs: number): void {
    if (this.of(vm) !== held || sentMs <= held.renewedMs) return
    held.renewedMs = sentMs
    this.#ports.links.fence(vm, sentMs + LEASE_MS, (outcome) => {
      if (!outcome.ok || held.isFenced) return
      held.isFenced = true
      this.#changed()
    })
  }
}
