/**
 * What a move needs sooner than the next plan (plans.ts): tunnels before the pause, and a route at the moment at which the guest stops or runs.
 * Nothing of this is stored. After a restart the held machine and the promise tell where the packets go.
 */
import type { Claim } from '../../../../protocols/cards/messages.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { poll, type Runner } from '../../../base/routine.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import type { RouterPlan, Routers } from '../../../drivers/network/router.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import type { Tunnels } from '../tunnels/tunnels.ts'
import type { Card } from './cards.ts'

/** For the source's announcement, which is mostly here long before. */
const CARD_MS = 10_000

export type MoveTunnels = Pick<Tunnels, 'has' | 'keep' | 'release'>

type Dependencies = {
  readonly agreement: Agreement
  readonly routers: Pick<Routers, 'steer'>
  readonly tunnels: MoveTunnels
  readonly vms: Vms
  plans(): readonly RouterPlan[]
  /** Of the networks that this host uses. */
  winners(): Card[]
  askForCards(peer: PeerId): void
  changed(): void
}

export class HandOver {
  /** The routers may differ from their last plans. */
  hasSteered = false
  readonly #self: PeerId
  readonly #runner: Runner
  readonly #deps: Dependencies
  /** Whether each guest with a move has stopped, as its driver said last. */
  readonly #stopped = new Map<VmId, boolean>()
  #kept = new Set<PeerId>()

  constructor(self: PeerId, runner: Runner, deps: Dependencies) {
    this.#self = self
    this.#runner = runner
    this.#deps = deps
  }

  /**
   * At the destination, before the guest's memory is sent. `done` once its cards are known, and the tunnel to the source works. Without a
   * tunnel the move goes on, and loses the packets of its pause.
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

  /** The guest has stopped for its move; or it runs here, at either end. */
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

  /** Of a VM of this host. The promise outlasts the mark in the site's log. */
  destinationOf(vm: VmId): PeerId | undefined {
    const { agreement, vms } = this.#deps
    if (vms.promisedTo(vm) !== undefined) return vms.promiseOf(vm)?.to?.host
    const record = agreement.site.state.vms[vm]
    return record?.host === this.#self ? record.move?.host : undefined
  }

  /** The VMs whose packets go to their destinations. */
  stoppedAmong(own: readonly Claim[]): Set<VmId> {
    const { vms } = this.#deps
    const moving = new Set(own.flatMap(({ hasLeft, to, vm }) => (to === undefined || hasLeft ? [] : [vm])))
    for (const vm of this.#stopped.keys())
      if (!moving.has(vm) || vms.machineOf(vm) === undefined) this.#stopped.delete(vm)
    const isOffered = (vm: VmId): boolean =>
      vms.promisedTo(vm) !== undefined && vms.promiseOf(vm)?.attempt !== undefined
    return new Set(moving.values().filter((vm) => isOffered(vm) || (this.#stopped.get(vm) ?? vms.isHeld(vm))))
  }

  /** Between the ends of each move, and to its destination from the hosts that talk with its source. */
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
