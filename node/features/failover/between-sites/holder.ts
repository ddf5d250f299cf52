/**
 * The lessor of a failover between sites (../leases/lease-rules.ts), on the peer that holds a VM's replica. It keeps the
 * records from which that peer may take a VM, or has promised not to. takeover.ts performs the takeover.
 *
 * Invariant: this peer waives no lease of a VM while a takeover that it has proposed can still reach it.
 */
import { compareHomes, type Epoch } from '../../../../protocols/epoch.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import { DISARM_STOP_MS } from '../../../../protocols/limits.ts'
import { type Arming, compareArmings } from '../../../../protocols/pairs.ts'
import type { StandbyNote } from '../../../../storage/pair-records.ts'
import { attempt, parallel, type Routine, Runner, waitFor, within } from '../../../base/routine.ts'
import { homeOf } from '../../../state/mesh.ts'
import { type Armed, armedAt } from '../../../state/site-leases.ts'
import { isBarred, mayTake } from '../leases/lease-rules.ts'
import { Lessor } from '../leases/lessor.ts'
import type { HolderPorts } from './ports.ts'

export class Holder {
  readonly lessor: Lessor
  readonly #ports: HolderPorts
  #isStopping = false

  constructor(ports: HolderPorts) {
    this.#ports = ports
    this.lessor = new Lessor(ports, 'holder')
  }

  /** Disarms this holder's VMs before its peer stops. Without this peer's vote their hosts may be unable to do so. */
  disarm(done: () => void): void {
    const { clock, mesh, self } = this.#ports
    this.#isStopping = true
    const giveUp = (armed: Armed): Routine<unknown> => attempt(this.giveUp(armed))
    new Runner(clock).run(within(DISARM_STOP_MS, parallel(armedAt(mesh.state, self), giveUp)), done)
  }

  /** Disarms a VM that this peer will not take. */
  giveUp({ epoch, n, vm }: Armed): Routine<unknown> {
    return this.#ports.proposeMesh({ kind: 'lease-disarm', vm, epoch, n })
  }

  /** Accepts renewals of a new lease, and returns whether it does. The host is free of all earlier leases by then. */
  *open(vm: VmId, { epoch, n }: Arming): Routine<boolean> {
    this.#forgetUnused()
    return !this.#isStopping && (yield* this.waive(vm, { epoch, n: n - 1 }, epoch))
  }

  /**
   * Promises never to take a VM under this lease or an earlier one, and returns whether it has.
   * @param holds The epoch of the asking host's grant.
   */
  *waive(vm: VmId, arming: Arming, holds: Epoch): Routine<boolean> {
    const { isReady, mesh, ownEpochs } = this.#ports
    const known = this.lessor.notes.of(vm)?.bar
    const hasLeft = [homeOf(mesh.state, vm).epoch, ...ownEpochs(vm)].some(
      (each) => compareHomes(each, holds) > 0,
    )
    if (!isReady() || this.lessor.notes.isWriting(vm) || hasLeft || this.#isTaking(vm)) return false
    const { epoch, n } = known !== undefined && isBarred(known, arming) ? known : arming
    const note = this.#noteFor(vm, holds)
    yield* waitFor((done) =>
      this.lessor.bar({ ...note, bar: { epoch, n, generation: note.generation } }, done),
    )
    return true
  }

  /** Whether this peer may take a VM once its lease has ended. */
  mayTake(armed: Armed): boolean {
    const { lessor } = this
    return !this.#isStopping && !lessor.notes.isWriting(armed.vm) && mayTake(lessor.noteOf(armed.vm), armed)
  }

  /** Refuses further renewals, and syncs the record of a takeover from a recovery point. */
  *bar({ epoch, n, vm }: Armed, point: string): Routine {
    const note = this.#noteFor(vm, epoch)
    const bar = { epoch, n, generation: note.generation, takes: point }
    yield* waitFor((done) => this.lessor.bar({ ...note, bar }, done))
  }

  /**
   * Returns whether a takeover that this peer may have proposed can still be committed in the generation of the mesh's
   * log that it follows. It will never learn of a takeover in a generation that it has left.
   */
  #isTaking(vm: VmId): boolean {
    const { generation, state } = this.#ports.mesh
    const bar = this.lessor.notes.of(vm)?.bar
    if (bar?.takes === undefined || bar.generation !== generation) return false
    const arming = state.armings?.[vm]
    const order = arming === undefined ? -1 : compareArmings(arming, bar)
    const isVoid = order > 0 || (order === 0 && arming?.holder === undefined)
    return !isVoid && compareHomes(homeOf(state, vm).epoch, bar.epoch) <= 0
  }

  #noteFor(vm: VmId, epoch: Epoch): StandbyNote {
    const { incarnation, mesh } = this.#ports
    return { vm, epoch, incarnation, generation: mesh.generation, index: 0 }
  }

  /** Deletes the records of VMs of which this peer has no replica any more, and which it therefore cannot take. */
  #forgetUnused(): void {
    for (const { vm } of this.lessor.notes.all())
      if (!this.#ports.hasReplicas(vm) && !this.#isTaking(vm)) this.lessor.forget(vm)
  }
}
