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
import { type Done, ok } from '../../../../protocols/outcome.ts'
import { contentOf, type Point } from '../../../../protocols/points.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import { inOrder } from '../../../base/tasks.ts'
import type { Pull } from '../../images/store/downloads.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import type { CapturerPorts } from './capturer.ts'
import { type Holdings, imagesIn } from './holdings.ts'
import { SNAPSHOTS_MAX } from '../../../../protocols/limits.ts'

type Ports = Pick<CapturerPorts, 'use'> & {
  readonly self: PeerId
  readonly clock: Clock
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
    this.#fetching.run(vm, (done) =>
      inOrder(ids, (id, next: Done<unknown>) => this.#takeOne(vm, holder, id, next), done),
    )
  }

  #takeOne(vm: VmId, holder: PeerId, id: string, answer: Done<unknown>): void {
    const { pull, rpc, vms } = this.#ports
    const named = { name: vm, id }
    const takenUnder = vms.grantOf(vm)?.epoch
    if (takenUnder === undefined) return answer(ok(undefined))
    const release: Done<unknown> = (held) =>
      held.ok ? rpc.call(holder, 'point.delete', { ...named, takenUnder }, answer) : answer(held)
    if (this.#holdings.has(vm, id))
      return this.#holdings.of(vm).some(({ point, role }) => point.id === id && role === 'own')
        ? release(ok(undefined))
        : answer(ok(undefined))
    const read = (then: (point: Point) => void, otherwise: Done<never>): void =>
      rpc.call(holder, 'point.read', named, (found) => (found.ok ? then(found.value) : otherwise(found)))
    read((point) => {
      if (point.vm !== vm || point.id !== id) return answer(ok(undefined))
      const uses = imagesIn(point).map((image) => this.#ports.use(image))
      const done: Done<unknown> = (outcome) => {
        for (const each of uses) each.release()
        release(outcome)
      }
      const wanted = { images: contentOf(point.disks, point), holders: [holder], purpose: 'moves' as const }
      pull(
        wanted,
        () => {},
        // An operator may have deleted it meanwhile.
        (pulled) =>
          pulled.ok ? read(() => this.#holdings.add({ point, role: 'own' }, done), done) : done(pulled),
      )
    }, answer)
  }
}
