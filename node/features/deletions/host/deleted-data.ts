/**
 * Ends the data that this host has of deleted VMs and volumes.
 *
 *   when                                          this host
 *   it has run for DELETED_KEEP_MS since then     gives the data up, and then tells the site's log
 *   something else needs the room                 does the same, the oldest first (images/store/deleted-room.ts)
 *   a log says that the VM is purged              deletes its disks, user data and snapshots, also those of earlier stays
 *   a recovered log has lost the VM altogether    presents the deletion, so that commands reach the VM again
 *
 * Invariants: no replica is deleted, and nothing that may be the only data of a volume. Room is given up without a
 * quorum. Ages count the time for which this peer has run, so that no wrong clock ends a deletion early.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import { codec } from '../../../../protocols/codec.ts'
import { compareEpochs, compareHomes, type Epoch, printEpoch } from '../../../../protocols/epoch.ts'
import type { ImageId, PeerId, VmId } from '../../../../protocols/ids.ts'
import { DELETED_KEEP_MS } from '../../../../protocols/limits.ts'
import { must } from '../../../../protocols/outcome.ts'
import { DEFAULT_POOL } from '../../../../protocols/pools.ts'
import { integer } from '../../../../protocols/shape.ts'
import { recordOf } from '../../../../protocols/vm-record.ts'
import { key } from '../../../../storage/keyspace.ts'
import type { Grant } from '../../../../storage/records.ts'
import type { Op, Store } from '../../../../storage/store.ts'
import type { Events } from '../../../base/events/event-log.ts'
import { attempt, poll, type Routine, waitFor } from '../../../base/routine.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import type { Drivers } from '../../../drivers/drivers.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import { isUnheardOf } from '../../../state/deletions.ts'
import type { SiteCommand } from '../../../state/site-machine.ts'
import { type DeletedVolume, tombstoneOf } from '../../../state/site.ts'
import { proposeSite } from '../../../toolkit/logs.ts'
import type { Loop } from '../../../toolkit/loops.ts'
import type { UserDataFiles } from '../../../vm/user-data/user-data-files.ts'
import { withheldText } from '../../../vm/user-data/withheld-user-data.ts'
import type { Deleted } from '../../images/store/deleted-room.ts'
import { imagesOfCopy, type Reference } from '../../images/store/references.ts'
import { type Holdings, imagesIn } from '../../points/host/holdings.ts'
import type { HostVolumes } from '../../volumes/host-volumes.ts'

type Ports = {
  readonly agreement: Agreement
  readonly clock: Clock
  readonly drivers: Pick<Drivers, 'disks'>
  readonly events: Events
  readonly holdings: Holdings
  readonly self: PeerId
  readonly store: Store
  readonly storePool: string
  readonly userData: UserDataFiles
  readonly vms: Vms
  readonly volumes: HostVolumes
  readonly imagesNamedBy: (grant: Grant) => ImageId[]
  readonly discard: (images: readonly ImageId[]) => void
  /** Whether this site has signers, and so ignores what other sites write into the mesh's log. */
  readonly isClosed: () => boolean
  readonly catchUp: () => Routine
}

/** The data of one deletion on this host. `id` is the key under which its age is stored. */
type Item = Omit<Deleted, 'giveUp'> & {
  readonly id: string
  readonly name: string
  readonly drop: () => Routine
}
type Covers = (epoch: Epoch) => boolean

/** The wait for another sweep of the same VM. */
const SWEEP_MS = 15_000

const uptime = codec('deleted', integer(0, 2 ** 52))

export const DELETED_DATA: Loop<{ deletedData: DeletedData; vms: Vms }> = {
  name: 'deleted-data',
  on: 'every-peer',
  due: ({ vms }) => vms.isStarted,
  delayMs: 1_000,
  retryMs: 10_000,
  *run({ deletedData }) {
    yield* deletedData.advance()
    return { restMs: 30_000 }
  },
}

export class DeletedData {
  readonly #ports: Ports
  /** The uptime at which this peer has learnt of each deletion, by its key in the store. */
  readonly #sinceMs: Map<string, number>
  /** The keys of the deletions that are being undone or given up, and the ids of the VMs that are being swept. */
  readonly #busy = new Set<string>()

  constructor(ports: Ports) {
    this.#ports = ports
    this.#sinceMs = new Map(
      ports.store.recovered(key('deleted')).map(([at, value]) => [at, uptime.decode(value)]),
    )
  }

  references(): Reference[] {
    return this.#ports.vms
      .deleted()
      .map((grant) => ({ kind: 'deleted', name: grant.name, images: this.#imagesUnder(grant) }))
  }

  oldestFirst(): Deleted[] {
    return this.#items()
      .toSorted((a, b) => this.#ageMs(b.id) - this.#ageMs(a.id))
      .map((item) => ({ ...item, giveUp: () => this.#giveUp(item, 'deleted-room-needed') }))
  }

  /** Runs the undelete of a VM or a volume, whose data is not given up meanwhile. Returns false if that has begun. */
  *whileKept(
    deleted: { id: VmId; epoch: Epoch } | DeletedVolume,
    undelete: Routine<unknown>,
  ): Routine<boolean> {
    const { vms, volumes } = this.#ports
    const id = keyOf(deleted)
    const isHere =
      'volume' in deleted
        ? !volumes.hasGivenUp(deleted)
        : vms.deleted().some(({ epoch, vm }) => keyOf({ id: vm, epoch }) === id)
    return isHere && (yield* this.#alone(id, undelete))
  }

  *advance(): Routine {
    const { drivers, holdings, userData, vms } = this.#ports
    this.#noteDeletions()
    for (const item of this.#items())
      if (this.#ageMs(item.id) >= DELETED_KEEP_MS) yield* attempt(this.#giveUp(item, 'deleted-expired'))
    const known = [...drivers.disks.keptCopies(), ...vms.deleted()].map(({ vm }) => vm)
    const outcomes = []
    for (const vm of new Set([...known, ...holdings.vms(), ...userData.stored().keys()]))
      if (this.#leftoversOf(vm).length > 0) outcomes.push(yield* attempt(this.sweep(vm)))
    for (const command of [...this.#lostDeletions(), ...this.#duePurges()])
      outcomes.push(yield* attempt(proposeSite(this.#ports, command)))
    // A failure is reported last, so that it holds up no other deletion. A purge that another peer has made first is none.
    for (const outcome of outcomes) if (!outcome.ok && outcome.failure.code !== 'NOT_FOUND') must(outcome)
  }

  /** Deletes what this host has of a purged VM. Returns false if something is spared for the sake of a volume. */
  *sweep(vm: VmId): Routine<boolean> {
    const { catchUp, vms, volumes } = this.#ports
    // A log that is being replayed may not show yet that a volume was lost with the VM.
    yield* catchUp()
    // The loop and the operator's command sweep at about the same time.
    yield* poll(SWEEP_MS, () => !this.#busy.has(vm))
    const isSwept = yield* this.#alone(vm, this.#dropLeftovers(vm))
    return isSwept && vms.grantOf(vm) === undefined && !volumes.mayBeInVm(vm)
  }

  *#dropLeftovers(vm: VmId): Routine {
    const steps = this.#leftoversOf(vm)
    for (const step of steps) yield* step()
    if (steps.length > 0) this.#ports.events.record('vm-purged', { vm })
  }

  /** Returns the steps that delete what this host has of a VM, if the VM is purged. */
  #leftoversOf(vm: VmId): (() => Routine)[] {
    const { discard, drivers, vms, volumes } = this.#ports
    const covers = this.#purgeOf(vm)
    if (covers === undefined || volumes.mayBeInVm(vm)) return []
    const copies = drivers.disks
      .keptCopies()
      .filter((copy) => copy.vm === vm && (!copy.point || covers(copy.point.epoch)))
    const last = vms.deleted().filter((grant) => grant.vm === vm && covers(grant.epoch))
    return [
      ...last.map((grant) => () => this.#dropVm(grant)),
      ...copies.map(
        (copy) =>
          function* () {
            yield* waitFor((done) => drivers.disks.dropKeptCopy(copy.name, done))
            discard(imagesOfCopy(copy))
          },
      ),
      ...(this.#pointsOf(vm, covers).length > 0 ? [() => this.#dropPoints(vm, covers)] : []),
      ...(this.#hasStrayUserData(vm) ? [() => this.#dropStrayUserData(vm)] : []),
    ]
  }

  /** Whether user data is left without disks, as on a standby that has lost its copy. */
  #hasStrayUserData(vm: VmId): boolean {
    const { userData, vms } = this.#ports
    const isInUse = [...vms.deleted(), ...vms.arrivals()].some((each) => each.vm === vm)
    return userData.stored().has(vm) && !isInUse && this.#purgeOf(vm) !== undefined
  }

  *#dropStrayUserData(vm: VmId): Routine {
    // The VM may have come back from its replicas during the earlier steps.
    if (this.#hasStrayUserData(vm)) yield* waitFor((done) => this.#ports.userData.remove(vm, done))
  }

  /** Returns which epochs of a VM are purged. A VM that was recovered from its replicas since has later epochs. */
  #purgeOf(vm: VmId): Covers | undefined {
    const { agreement, isClosed, vms } = this.#ports
    const { state } = agreement.site
    if (state.vms[vm] !== undefined || vms.grantOf(vm) !== undefined) return undefined
    const home = agreement.mesh.state.homes[vm]
    if (home?.isPurged === true && !isClosed()) return (epoch) => compareHomes(epoch, home.epoch) <= 0
    const tombstone = tombstoneOf(state, vm)
    return tombstone?.isPurged === true ? upTo(tombstone.epoch) : undefined
  }

  #lostDeletions(): SiteCommand[] {
    const { agreement, clock, self: host, vms } = this.#ports
    const { generation, leader, state } = agreement.site
    if (leader === '') return []
    return vms
      .deleted()
      .filter((grant) => (grant.generation ?? 0) < generation && isUnheardOf(state, grant.vm))
      .map((grant) => {
        const { disks, epoch, origin, vm: id } = grant
        const record = { ...recordOf(grant), spec: withheldText(grant.spec), ...(origin && { origin }) }
        const atMs = Math.round(clock.wallMs() - this.#ageMs(keyOf({ id, epoch })))
        return { kind: 'present-deletion', host, deleted: { ...record, id, disks, host, epoch, atMs } }
      })
  }

  /** Returns the purges of data that this host has given up. The leader adds those whose time is over, since a host may be gone. */
  #duePurges(): SiteCommand[] {
    const { agreement, vms, volumes } = this.#ports
    const { leader, role, state } = agreement.site
    if (leader === '') return []
    const isOver = (id: string): boolean => role === 'leader' && this.#ageMs(id) >= DELETED_KEEP_MS
    const hasGivenUp = (vm: VmId, epoch: Epoch): boolean => {
      const promise = vms.promiseOf(vm)
      return (
        promise?.isDeleted === true && promise.kept === undefined && compareEpochs(promise.epoch, epoch) === 0
      )
    }
    return [
      ...(state.deletedVms ?? [])
        .filter((each) => isOver(keyOf(each)) || hasGivenUp(each.id, each.epoch))
        .map(({ epoch, id }): SiteCommand => ({ kind: 'vm-purge', vm: id, epoch })),
      ...(state.deletedVolumes ?? [])
        .filter((each) => isOver(keyOf(each)) || volumes.hasGivenUp(each))
        .map(({ id }): SiteCommand => ({ kind: 'volume-purge', id })),
    ]
  }

  #items(): Item[] {
    const { agreement, drivers, storePool, vms, volumes } = this.#ports
    // A VM that is undeleted has its record before this host has its grant.
    const ofVms = vms.deleted().filter(({ vm }) => agreement.site.state.vms[vm]?.deleting !== false)
    return [
      ...ofVms
        .toSorted((a, b) => (a.index ?? 0) - (b.index ?? 0))
        .map((grant): Item => {
          const { epoch, name, vm } = grant
          const points = (): ImageId[] => this.#pointsOf(vm, upTo(epoch)).flatMap(imagesIn)
          return {
            id: keyOf({ id: vm, epoch }),
            name: `VM ${name}`,
            vm,
            pool: drivers.disks.pools?.().find((pool) => pool.vms.includes(vm))?.name ?? DEFAULT_POOL,
            images: () => [...this.#imagesUnder(grant), ...points()],
            drop: () => this.#dropVm(grant),
          }
        }),
      ...volumes.deleted().map((deleted): Item => ({
        id: keyOf(deleted),
        name: `volume ${deleted.volume.name}`,
        pool: storePool,
        images: () => [deleted.volume.content?.image ?? ''],
        drop: () => volumes.giveUp(deleted.volume),
      })),
    ]
  }

  *#giveUp({ drop, id, name }: Item, event: 'deleted-expired' | 'deleted-room-needed'): Routine {
    const isKept = (): boolean => this.#items().some((each) => each.id === id)
    if (!isKept()) return
    try {
      yield* this.#alone(id, drop())
    } finally {
      if (!isKept()) this.#ports.events.record(event, { deleted: name })
    }
  }

  *#dropVm(grant: Grant): Routine {
    const { discard, vms } = this.#ports
    const { epoch, vm } = grant
    const images = this.#imagesUnder(grant)
    const purged = yield* attempt(waitFor<void>((done) => vms.purge(vm, done)))
    discard(images)
    if (vms.promiseOf(vm)?.kept === undefined) yield* this.#dropPoints(vm, upTo(epoch))
    must(purged)
  }

  *#dropPoints(vm: VmId, covers: Covers): Routine {
    const points = this.#pointsOf(vm, covers)
    if (points.length > 0) yield* waitFor((done) => this.#ports.holdings.remove(vm, points, done))
  }

  #pointsOf(vm: VmId, covers: Covers) {
    return this.#ports.holdings
      .of(vm)
      .flatMap(({ point, role }) => (role === 'own' && covers(point.epoch) ? point : []))
  }

  #imagesUnder(grant: Grant): ImageId[] {
    return [...this.#ports.imagesNamedBy(grant), ...this.#ports.drivers.disks.neededImages(grant.vm)]
  }

  *#alone(id: string, work: Routine<unknown>): Routine<boolean> {
    if (this.#busy.has(id)) return false
    this.#busy.add(id)
    try {
      yield* work
      return true
    } finally {
      this.#busy.delete(id)
    }
  }

  #ageMs(id: string): number {
    const nowMs = this.#ports.holdings.uptimeMs()
    return nowMs - (this.#sinceMs.get(id) ?? nowMs)
  }

  /** Stores when each deletion was first seen, without a sync. If the write is lost, the data only stays longer. */
  #noteDeletions(): void {
    const { agreement, holdings, store } = this.#ports
    const { deletedVms = [], deletedVolumes = [] } = agreement.site.state
    const all = new Set([
      ...[...deletedVms, ...deletedVolumes].map(keyOf),
      ...this.#items().map(({ id }) => id),
    ])
    const ops: Op[] = []
    for (const id of all.difference(this.#sinceMs)) {
      this.#sinceMs.set(id, holdings.uptimeMs())
      ops.push({ kind: 'put', key: id, value: uptime.encode(holdings.uptimeMs()) })
    }
    for (const id of new Set(this.#sinceMs.keys()).difference(all)) {
      this.#sinceMs.delete(id)
      ops.push({ kind: 'del', key: id })
    }
    if (ops.length > 0) store.write(ops, false, () => {})
    if (all.size > 0) holdings.saveUptime()
  }
}

const keyOf = ({ epoch, id }: { readonly id: string; readonly epoch?: Epoch }): string =>
  epoch === undefined ? key('deleted', id) : key('deleted', id, printEpoch(epoch))

const upTo =
  (last: Epoch): Covers =>
  (epoch) =>
    compareEpochs(epoch, last) <= 0
