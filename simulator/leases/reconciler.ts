/**
 * Models node/reconcile/ for the VM of the lease simulation: it writes the host's grants, presents them to the group
 * after a recovery, prepares the disk and starts the guest.
 */
import { generationOf, isUnheard, silentIn } from '../../node/state/recovery.ts'
import { newGrant } from '../../node/vm/record.ts'
import { compareEpochs, type Epoch } from '../../protocols/epoch.ts'
import { describeFailure } from '../../protocols/errors.ts'
import type { Grant } from '../../storage/records.ts'
import { TORN } from './driver.ts'
import type { Machine } from './machine.ts'
import type { Peer } from './peer.ts'
import { VM } from './vm.ts'

export class Reconciler {
  isWriting = false
  /** Why the VM needs an operator. */
  whyStuck: string | undefined
  readonly #machine: Machine
  readonly #peer: Peer
  #isBusy = false
  #isPresenting = false

  constructor(machine: Machine, peer: Peer) {
    this.#machine = machine
    this.#peer = peer
  }

  /**
   * Whether the log places the VM here, and its disks are those named in this host's record that it may run the VM (the
   * grant).
   */
  get hasDisks(): boolean {
    const { driver, grant, id } = this.#machine
    const { epoch, host } = this.#peer.record
    if (grant === undefined || host !== id || compareEpochs(epoch, grant.epoch) !== 0) return false
    return driver.disk !== undefined && (grant.origin === undefined || grant.origin.id === driver.disk.origin)
  }

  run(): void {
    const machine = this.#machine
    const { driver, grant, promised } = machine
    const { isReady, record } = this.#peer
    if (!isReady || this.isWriting || this.#isBusy) return
    this.#present()
    // This host's grant is confirmed once all other hosts have reported to the recovered log, as in
    // node/cluster/data-folder/grant-proof.ts.
    machine.isUnconfirmed &&= silentIn(this.#peer.view.state).some((host) => host !== machine.id)
    const isNewer = isAfter(record.epoch, grant?.epoch) && isAfter(record.epoch, promised)
    if (driver.guest !== undefined && isNewer) driver.end()
    if (record.host === machine.id && isNewer) return this.#write(newGrant(VM.id, record), promised)
    if (grant === undefined) return
    if (isNewer) return this.#write(undefined, grant.epoch)
    // After a host has reported its grant to a recovered log, the VM's record has no `origin` (the source of its
    // disks), so the grant drops its origin too unless a restore is pending. The product detects a pending restore by
    // the disks' images. The model has no images, and compares origins.
    const isRestoring = grant.origin?.isCopy !== true && driver.disk?.origin !== grant.origin?.id
    if (grant.origin && !isRestoring && !record.origin && compareEpochs(record.epoch, grant.epoch) === 0)
      return this.#write(newGrant(VM.id, record), promised)
    if (machine.isUnconfirmed) return
    if (driver.guest === undefined && this.#peer.host.whyNoStart(grant) === undefined) this.#start(grant)
  }

  #start(grant: Grant): void {
    const { driver, site } = this.#machine
    const { origin } = grant
    const { host, standby } = this.#peer
    if (origin !== undefined && driver.disk?.origin !== origin.id) driver.disk = undefined
    if (driver.disk === undefined && (origin?.isCopy === true || standby.hasTaken(grant))) {
      this.#isBusy = true
      return standby.promote(grant, (outcome) => {
        this.#isBusy = false
        this.whyStuck = outcome.ok ? undefined : describeFailure(outcome.failure)
      })
    }
    driver.disk ??= origin ? site.truth.restore(origin.id) : { last: site.truth.isUnwritten ? 0 : TORN }
    driver.start(grant.epoch)
    host.update()
  }

  #write(grant: Grant | undefined, promised: Epoch | undefined): void {
    const machine = this.#machine
    if (machine.isFull) return
    this.isWriting = true
    this.#peer.life.clock.after(machine.site.workMs(), () => {
      this.isWriting = false
      machine.say(grant === undefined ? 'gives up its grant' : `has grant ${grant.epoch.join('.')}`)
      Object.assign(machine, { grant, promised })
      if (grant === undefined) machine.driver.disk = undefined
      this.run()
    })
  }

  /** Reports this machine's grant to a recovered log, as node/reconcile/host-report.ts does. */
  #present(): void {
    const { grant, id: host, promised } = this.#machine
    const { record, view } = this.#peer
    const generation = generationOf(view.state)
    if (generation === 0 || this.#isPresenting) return
    const epoch = grant?.epoch ?? (record.host === host ? undefined : promised)
    const isLacking = epoch !== undefined && isAfter(epoch, record.epoch)
    if (!isLacking && !isUnheard(view.state, host)) return
    const { id: vm, ...rest } = VM
    this.#isPresenting = true
    this.#peer.propose(
      isLacking
        ? { kind: 'present-grant', generation, vm, ...rest, host, epoch, deleting: false }
        : { kind: 'presented', host, generation },
      () => (this.#isPresenting = false),
    )
  }
}

const isAfter = (a: Epoch, b: Epoch | undefined): boolean => b === undefined || compareEpochs(a, b) > 0
