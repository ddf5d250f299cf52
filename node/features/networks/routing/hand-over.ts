/**
 * Makes the network changes that a live move needs before the next router plan (plans.ts) is ready. It opens tunnels
 * before the guest is paused, and switches the route at the moment at which the guest stops or resumes. None of this is
 * stored. After a restart, the guest that is paused for the move and the source's stored promise not to run the VM
 * again tell where the packets go.
 */
import type { Claim } from '../../../../protocols/cards/messages.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { poll, type Runner } from '../../../base/routine.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import type { RouterPlan, Routers } from '../../../drivers/network/router.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import type { Tunnels } from '../tunnels/tunnels.ts'
import type { Card } from './cards.ts'

/** The timeout for the source's announcement of the VM's NICs, which usually arrives long before it is needed. */
const CARD_MS = 10_000

export type MoveTunnels = Pick<Tunnels, 'has' | 'keep' | 'release'>

type Dependencies = {
  readonly agreement: Agreement
  readonly routers: Pick<Routers, 'steer'>
  readonly tunnels: MoveTunnels
  readonly vms: Vms
  plans(): readonly RouterPlan[]
  /** Returns the NIC that owns each address on the networks that this host uses. */
  winners(): Card[]
  askForCards(peer: PeerId): void
  changed(): void
}

export class HandOver {
  /** Whether `steer` has switched the route to a moving guest, so that the routers may differ from their last plans. */
  hasSteered = false
  readonly #self: PeerId
  readonly #runner: Runner
  readonly #deps: Dependencies
  /** Whether each moving guest has stopped, according to the last report of its driver. */
  readonly #stopped = new Map<VmId, boolean>()
  #kept = new Set<PeerId>()

  constructor(self: PeerId, runner: Runner, deps: Dependencies) {
    this.#self = self
    this.#runner = runner
    this.#deps = deps
  }

  /**
   * Prepares the destination's network before the guest's memory is sent. Calls `done` once the VM's NICs are known and
   * the tunnel to the source works. Without a tunnel the move continues, and packets are lost during its pause.
   */
  ready(vm: VmId, from: PeerId, done: () => void): void {
    const isKnown = (): boolean =>
      this.#deps.winners().some((card) => card.vm === vm && card.to === this.#self)
    if (!isKnown()) this.#deps.askForCards(from)
    this.#runner.run(poll(CARD_MS, isKnown), () => {
      this.#kept.add(from)
      this.#deps.tunnels.keep(from, reasonOf(from), () => done())
    })
  }

  /**
   * Routes a VM's packets to the destination when its guest has stopped for a move, or to the local guest when it runs
   * on this host. Both ends of a move call it.
   */
  steer(vm: VmId, hasStopped: boolean): void {
    const to = hasStopped ? this.destinationOf(vm) : undefined
    for (const { cards, id } of this.#deps.plans())
      for (const { address } of cards.filter((card) => card.vm === vm)) {
        this.#deps.routers.steer(id, address, to)
        this.#stopped.set(vm, hasStopped)
        this.hasSteered = true
        this.#deps.changed()
      }
  }

  /**
   * Returns the host to which a VM of this host is moving. This host's stored promise to give up the VM is checked
   * first, because it outlasts the move's record in the site's log.
   */
  destinationOf(vm: VmId): PeerId | undefined {
    const { agreement, vms } = this.#deps
    if (vms.promisedTo(vm) !== undefined) return vms.promiseOf(vm)?.to?.host
    const record = agreement.site.state.vms[vm]
    return record?.host === this.#self ? record.move?.host : undefined
  }

  /** Returns the VMs whose guests have stopped for a move, so that their packets go to the destination. */
  stoppedAmong(own: readonly Claim[]): Set<VmId> {
    const { vms } = this.#deps
    const moving = new Set(own.flatMap(({ hasLeft, to, vm }) => (to === undefined || hasLeft ? [] : [vm])))
    for (const vm of this.#stopped.keys())
      if (!moving.has(vm) || vms.machineOf(vm) === undefined) this.#stopped.delete(vm)
    const isOffered = (vm: VmId): boolean =>
      vms.promisedTo(vm) !== undefined && vms.promiseOf(vm)?.attempt !== undefined
    return new Set(moving.values().filter((vm) => isOffered(vm) || (this.#stopped.get(vm) ?? vms.isHeld(vm))))
  }

  /**
   * Keeps tunnels open between the two hosts of each move, and to the destination from every host that has a tunnel to
   * the source.
   */
  keepTunnels(): void {
    const { tunnels } = this.#deps
    const wanted = new Set(
      this.#deps.winners().flatMap(({ hasLeft, host, to }) => {
        if (to === undefined || to === host || hasLeft) return []
        if (to === this.#self) return [host]
        return host === this.#self || tunnels.has(host) ? [to] : []
      }),
    )
    for (const peer of this.#kept.difference(wanted)) tunnels.release(reasonOf(peer))
    for (const peer of wanted.difference(this.#kept)) tunnels.keep(peer, reasonOf(peer), () => {})
    this.#kept = wanted
  }
}

const reasonOf = (peer: PeerId): string => `move ${peer}`
