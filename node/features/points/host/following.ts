/**
 * Snapshots follow a VM that has moved, after the move and at the pace of any other download. Its other points stay where they were made
 * until they expire. All of them can be restored from anywhere meanwhile.
 *
 *   earlier host ──`point.follow`, each minute──▶ the VM's host: reads the snapshot, downloads it, syncs its record
 *   earlier host ◀─────────`point.delete`──────── the VM's host
 *
 * Invariant: the earlier host deletes a snapshot only after a later one holds it, so two hosts never delete each other's.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { contentOf } from '../../../../protocols/points.ts'
import { type Routine, type Runner, waitFor } from '../../../base/routine.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import { ask } from '../../../toolkit/ask.ts'
import type { Pull } from '../../images/store/downloads.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import type { CapturerPorts } from './capturer.ts'
import { type Holdings, imagesIn } from './holdings.ts'
import { SNAPSHOTS_MAX } from '../../../../protocols/limits.ts'

type Ports = Pick<CapturerPorts, 'use'> & {
  readonly self: PeerId
  readonly clock: Clock
  readonly runner: Runner
  readonly rpc: Rpc
  readonly pull: Pull
  readonly spentOn: (peer: PeerId) => string | undefined
  readonly vms: Pick<Vms, 'grantOf'>
}

/** While the new host downloads, is unreachable, or runs an earlier version. */
const OFFER_MS = 60_000

export class Following {
  readonly #ports: Ports
  readonly #holdings: Holdings
  readonly #offeredMs = new Map<VmId, number>()
  readonly #fetching = new SingleFlight()

  constructor(ports: Ports, holdings: Holdings) {
    this.#ports = ports
    this.#holdings = holdings
  }

  /** Offers the snapshots of VMs that have left this host, the newest first: it differs least from the disks that have moved. */
  update(): void {
    const { clock, rpc, self, vms } = this.#ports
    for (const vm of this.#offeredMs.keys())
      if (this.#holdings.of(vm).length === 0) this.#offeredMs.delete(vm)
    for (const vm of this.#holdings.vms()) {
      if (vms.grantOf(vm) !== undefined) this.#offeredMs.delete(vm)
      else if (clock.nowMs() >= (this.#offeredMs.get(vm) ?? -Infinity) + OFFER_MS) {
        this.#offeredMs.set(vm, clock.nowMs())
        const own = this.#holdings.of(vm).filter(({ point, role }) => role === 'own' && point.snapshot)
        const ids = own
          .map(({ point }) => point.id)
          .toReversed()
          .slice(0, SNAPSHOTS_MAX)
        if (ids.length > 0) rpc.callLocal('point.follow', { name: vm, holder: self, ids }, () => {})
      }
    }
  }

  /** At the VM's host. It ends with the first failure, and the next offer goes on from there. */
  take(vm: VmId, holder: PeerId, ids: readonly string[]): void {
    if (holder === this.#ports.self || this.#ports.spentOn(holder) !== undefined) return
    this.#fetching.run(vm, (done) => this.#ports.runner.run(this.#takeAll(vm, holder, ids), done))
  }

  *#takeAll(vm: VmId, holder: PeerId, ids: readonly string[]): Routine {
    for (const id of ids) {
      const takenUnder = this.#ports.vms.grantOf(vm)?.epoch
      if (takenUnder === undefined) return
      const isOwn = yield* this.#fetch(vm, holder, id)
      if (isOwn) yield* ask(this.#ports, holder, 'point.delete', { name: vm, id, takenUnder })
    }
  }

  /** @returns Whether this host holds the snapshot as its own. */
  *#fetch(vm: VmId, holder: PeerId, id: string): Routine<boolean> {
    const held = this.#holdings.of(vm).find(({ point }) => point.id === id)
    if (held !== undefined) return held.role === 'own'
    const named = { name: vm, id }
    const point = yield* ask(this.#ports, holder, 'point.read', named)
    if (point.vm !== vm || point.id !== id) return false
    const uses = imagesIn(point).map((image) => this.#ports.use(image))
    try {
      const wanted = { images: contentOf(point.disks, point), holders: [holder], purpose: 'moves' as const }
      yield* waitFor((done) => this.#ports.pull(wanted, () => {}, done))
      // An operator may have deleted it meanwhile.
      yield* ask(this.#ports, holder, 'point.read', named)
      yield* waitFor((done) => this.#holdings.add({ point, role: 'own' }, done))
      return true
    } finally {
      for (const each of uses) each.release()
    }
  }
}
