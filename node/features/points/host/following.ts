/**
 * Transfers the snapshots of a moved VM to its new host, after the move and at the pace of any other download. The VM's
 * other points stay where they were made until they expire. All of them can be restored from anywhere meanwhile.
 *
 *   earlier host ──`point.follow`, each minute──▶ the VM's host: reads the snapshot, downloads it, syncs its record
 *   earlier host ◀─────────`point.delete`──────── the VM's host
 *
 * Invariant: the earlier host deletes a snapshot only after a later host holds it, so two hosts never delete each
 * other's copy.
 */
import type { DiskState } from '../../../../protocols/disk-state.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { contentOf } from '../../../../protocols/points.ts'
import { attempt, poll, type Routine, type Runner, waitFor } from '../../../base/routine.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import { deletedVm } from '../../../state/deletions.ts'
import { ask, askHere } from '../../../toolkit/ask.ts'
import type { Pull } from '../../images/store/downloads.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import type { CapturerPorts } from './capturer.ts'
import { imagesToFetch } from './delta-chains.ts'
import { type Holding, type Holdings, imagesIn } from './holdings.ts'
import { SNAPSHOTS_MAX } from '../../../../protocols/limits.ts'
import type { Loop } from '../../../toolkit/loops.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import type { Context } from '../../../toolkit/context.ts'

type Ports = Pick<CapturerPorts, 'use'> & {
  readonly self: PeerId
  readonly runner: Runner
  readonly rpc: Rpc
  readonly pull: Pull
  readonly spentOn: (peer: PeerId) => string | undefined
  readonly vms: Pick<Vms, 'grantOf'>
}

/**
 * The interval at which a moved VM's snapshots are offered again while its new host is downloading or is unreachable.
 */
const OFFER_MS = 60_000

/**
 * The loop that offers the snapshots of departed VMs to their new hosts. The newest snapshot goes first, because it
 * differs least from the disks that have moved.
 */
export const SNAPSHOT_OFFERS: Loop<Context & { points: { holdings: Holdings } }> = {
  name: 'snapshot-offers',
  on: 'every-peer',
  due: ({ agreement, points: { holdings }, vms }) =>
    vms.isStarted &&
    [
      ...new Set(
        holdings
          .snapshots()
          .filter(isOwnSnapshot)
          .map(({ point }) => point.vm),
      ),
    ].filter((vm) => !vms.grantOf(vm) && !deletedVm(agreement.site.state, vm)),
  delayMs: 1_000,
  retryMs: OFFER_MS,
  *run(context, vm) {
    const { config, points, vms } = context
    const own = points.holdings.of(vm).filter(isOwnSnapshot).toReversed()
    const ids = own.slice(0, SNAPSHOTS_MAX).map(({ point }) => point.id)
    const offer = yield* attempt(
      askHere(context, 'point.follow', { name: vm, holder: config.identity.peer, ids }),
    )
    // The snapshots of a VM that was deleted elsewhere stay here.
    if (!offer.ok && offer.failure.code !== 'NOT_FOUND') refuse(offer.failure)
    // The pause before the VM's snapshots are offered to its new host again ends early if the VM comes back, because
    // the VM may leave again at once.
    yield* poll(OFFER_MS, () => vms.grantOf(vm), 1_000)
  },
}

const isOwnSnapshot = ({ point, role }: Holding): boolean => role === 'own' && point.snapshot !== undefined

export class Following {
  readonly #ports: Ports
  readonly #holdings: Holdings
  readonly #fetching = new SingleFlight()

  constructor(ports: Ports, holdings: Holdings) {
    this.#ports = ports
    this.#holdings = holdings
  }

  /**
   * Fetches the offered snapshots to the VM's host. It stops at the first failure, and the next offer continues from
   * there.
   */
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
    if (held !== undefined) {
      if (held.role !== 'own') return false
      // The earlier host is about to delete its copy, so chunks that this host has lost are fetched first.
      yield* this.#download(imagesToFetch(held.point, undefined), holder)
      return this.#holdings.has(vm, id)
    }
    const named = { name: vm, id }
    const point = yield* ask(this.#ports, holder, 'point.read', named)
    if (point.vm !== vm || point.id !== id) return false
    using _use = this.#ports.use(...imagesIn(point))
    yield* this.#download(contentOf(point.disks, point), holder)
    // The snapshot is read again, because an operator may have deleted it during the download.
    yield* ask(this.#ports, holder, 'point.read', named)
    yield* waitFor((done) => this.#holdings.add({ point, role: 'own' }, done))
    return true
  }

  *#download(images: DiskState, holder: PeerId): Routine {
    yield* waitFor((done) =>
      this.#ports.pull({ images, holders: [holder], purpose: 'moves' }, () => {}, done),
    )
  }
}
