/**
 * Does a host's work for the volumes of its site (node/state/volumes.ts). A volume's holder is the VM that it is
 * attached to. To shelve a volume is to store its whole image on this host and to record it on the shelf (shelf.ts).
 *
 *   this host has made the disk of an attaching volume     commit the attachment
 *   a volume is leaving a VM here, and no guest uses it    capture ─▶ shelve ─▶ commit; only then may the disk go
 *   a volume was lost with a VM whose disks are kept here  the same, from the point of that copy; also as the VM's standby
 *   a recovered log lacks a volume of a kept point         shelve it under the old generation; the last row adds it
 *   a volume has no host, or its host drains or will sleep fetch ─▶ shelve ─▶ commit, if it is this host's turn
 *   this host is the second host of a free volume          fetch ─▶ shelve; commit only when the first host is removed
 *   a deleted volume can be undeleted                      its image stays on the shelf of its host alone
 *   the log has no use for a volume on the shelf           drop it, or present it to a log that was recovered since
 *
 * Invariant: before the log names this host for an image, the whole image is in the store, and a synced record on the
 * shelf refers to it. So the image outlasts a log that is replayed or lost. No start of a guest waits for a commit.
 */
import type { Clock } from '../../../protocols/clock.ts'
import { type DiskImage, type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import { compareEpochs, compareHomes, type Epoch, nextPlacement } from '../../../protocols/epoch.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import type { ImageId, PeerId, VmId } from '../../../protocols/ids.ts'
import type { Point } from '../../../protocols/points.ts'
import type { ManifestStore } from '../../../storage/images/chunk-store.ts'
import { dataBytesOf } from '../../../storage/images/manifest.ts'
import type { Store } from '../../../storage/store.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { Agreement } from '../../cluster/agreement/agreement.ts'
import { backoffMs } from '../../base/tasks.ts'
import { type KeptCopy, lookUpDisks } from '../../drivers/disks.ts'
import type { Drivers } from '../../drivers/drivers.ts'
import type { Events } from '../../base/events/event-log.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import type { Pull } from '../images/store/downloads.ts'
import type { Reference, Use } from '../images/store/references.ts'
import { readManifest } from '../images/store/stored-chunks.ts'
import type { Holding, Holdings } from '../points/host/holdings.ts'
import type { Vms } from '../../reconcile/vms.ts'
import { isRemoved, refusesVms } from '../../state/mesh.ts'
import { type DeletedVolume, deletedUnder, isWitness, type SiteVm } from '../../state/site.ts'
import { isResting } from '../../state/sleep.ts'
import type { VolumeRecord } from '../../state/volume-record.ts'
import {
  holderOf,
  isLeaving,
  isTaken,
  recordFrom,
  recordNamed,
  volumeIn,
  volumesOf,
} from '../../state/volumes.ts'
import { diskIn, GAP, isGap, type SlottedDisk } from '../../vm/disk-slots.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { volumeDisk } from '../../vm/volume-disks.ts'
import { SalvageMarks } from './salvage-marks.ts'
import { Shelf, type Shelved } from './shelf.ts'
import type { Loop, Rest } from '../../toolkit/loops.ts'
import { refuse } from '../../../protocols/outcome.ts'

type Ports = {
  readonly self: PeerId
  readonly agreement: Agreement
  readonly clock: Clock
  readonly drivers: Pick<Drivers, 'disks'>
  readonly events: Events
  readonly holdings: Pick<Holdings, 'of' | 'ofCopies'>
  readonly manifests: ManifestStore
  readonly store: Store
  readonly vms: Vms
  readonly pull: Pull
  readonly use: (...images: ImageId[]) => Use
  readonly discard: (images: readonly ImageId[]) => void
  readonly reaches: (peer: PeerId) => boolean
  readonly isBlocked: () => boolean
  readonly hasTakenCopy: (vm: VmId) => boolean
  /** Whether the VM's disks came with a replaced data folder, and so may be outdated. */
  readonly isUnconfirmed: (vm: VmId) => boolean
  /** Waits until this peer has applied all entries that the site has committed. */
  readonly catchUp: () => Routine
}

type Chore = readonly [volume: string, work: () => Routine<unknown>]
type Holder = { readonly vm: VmId; readonly epoch: Epoch }

/** The shortest and longest backoff after consecutive failures. Each attempt may read a whole disk. */
const RETRY_MS = [1_000, 60_000] as const
/**
 * The number of volumes that are worked on at once. A large volume should not hold up a small one, and a drain should
 * not start all downloads together.
 */
const AT_ONCE = 4
/**
 * The interval of polling for work. No state change announces a new kept recovery point, or that a host has stopped
 * answering.
 */
const LOOK_MS = 2_000

/**
 * The loop that works on volumes. Its run with the empty key chooses the volumes by reading the specs of all VMs, which
 * is too slow for `due`. Each chosen volume then gets a run of its own.
 */
export const VOLUME_CHORES: Loop<{ volumes: HostVolumes }> = {
  name: 'volume-chores',
  on: 'every-peer',
  due: ({ volumes }) => ['', ...volumes.busy],
  delayMs: 0,
  isFailing: ({ volumes }) => volumes.isFailing(),
  run: ({ volumes }, name) => (name === '' ? volumes.choose() : volumes.work(name)),
}

export class HostVolumes {
  /** The volumes that are being worked on. */
  readonly busy = new Set<string>()
  readonly #ports: Ports
  readonly #shelf: Shelf
  readonly #salvaged: SalvageMarks
  readonly #failures = new Map<string, { count: number; untilMs: number; why: string }>()

  constructor(ports: Ports) {
    this.#ports = ports
    this.#shelf = new Shelf(ports.store)
    this.#salvaged = new SalvageMarks(ports.store)
  }

  references(): Reference[] {
    const deleted = new Set(this.deleted().map(({ volume }) => this.#itemOf(volume)))
    return this.#shelf.all().map((item) => ({
      kind: deleted.has(item) ? 'deleted' : 'volume',
      name: item.volume.name,
      images: [item.image],
    }))
  }

  /** Returns the deleted volumes whose images this host keeps only for an undelete. */
  deleted(): DeletedVolume[] {
    const { agreement, self } = this.#ports
    return (agreement.site.state.deletedVolumes ?? []).filter(({ volume }) => {
      const item = volume.host === self ? this.#itemOf(volume) : undefined
      return item !== undefined && !this.#isUsed(item)
    })
  }

  /** Whether this host was to keep the image of a deleted volume, and has it no longer. */
  hasGivenUp({ volume }: DeletedVolume): boolean {
    return volume.host === this.#ports.self && volume.content !== undefined && !this.#itemOf(volume)
  }

  /** Takes a deleted volume from the shelf, unless it is needed again. */
  *giveUp(volume: VolumeRecord): Routine {
    const item = this.#itemOf(volume)
    if (item !== undefined && !this.#isUsed(item)) yield* this.#drop(item)
  }

  /** Whether a deleted VM's kept disks or recovery points on this host may have the only data of a volume. */
  mayBeInVm(vm: VmId): boolean {
    const { agreement, drivers } = this.#ports
    const { generation, state } = agreement.site
    const isMissed = ({ content, point, vm: of }: KeptCopy): boolean =>
      of === vm &&
      content.length === 0 &&
      point !== undefined &&
      point.epoch[2] !== generation &&
      volumesOf(point).some(({ volume }) => !this.#isKnown(volume, point.epoch[2] + 1))
    return (
      state.volumes?.some(({ lostWith }) => lostWith?.vm === vm) || drivers.disks.keptCopies().some(isMissed)
    )
  }

  #itemOf({ content, name }: VolumeRecord): Shelved | undefined {
    return content && this.#shelf.find(name, content.image)
  }

  /** Whether the log has a volume, or has ended it in this generation or a later one. */
  #isKnown(volume: string, since: number): boolean {
    const { state } = this.#ports.agreement.site
    const former = state.formerVolumes ?? []
    return (
      isTaken(state, volume) || former.some(({ generation, name }) => name === volume && generation >= since)
    )
  }

  /** Returns why the last attempt to work on the volume has failed. */
  whyStuck(name: string): string | undefined {
    return this.#failures.get(name)?.why
  }

  /** Whether the VM's guest on this host may write to the disk in the slot. */
  isInUse(vm: VmId, slot: number): boolean {
    const machine = this.#ports.vms.machineOf(vm)
    if (machine?.spec === undefined) return machine !== undefined
    return diskIn(specOf({ spec: machine.spec }), slot) !== undefined
  }

  isFailing(): boolean {
    return this.#failures.values().some(({ count }) => count > 0)
  }

  choose(): Rest {
    const due = new Set(this.#chores().map(([volume]) => volume))
    for (const volume of this.#failures.keys()) if (!due.has(volume)) this.#failures.delete(volume)
    for (const volume of due) {
      const { untilMs = 0 } = this.#failures.get(volume) ?? {}
      if (this.busy.size < AT_ONCE && this.#ports.clock.nowMs() >= untilMs) this.busy.add(volume)
    }
    return { restMs: LOOK_MS }
  }

  *work(volume: string): Routine {
    const { clock, events } = this.#ports
    const { count = 0 } = this.#failures.get(volume) ?? {}
    try {
      // The state may have changed since the volume was chosen.
      const [, work] = this.#chores().find(([name]) => name === volume) ?? []
      if (work === undefined) return
      const outcome = yield* attempt(work())
      if (outcome.ok || ['BUSY', 'VOLUME_REFUSED'].includes(outcome.failure.code))
        return void this.#failures.set(volume, { count: 0, untilMs: clock.nowMs() + RETRY_MS[0], why: '' })
      const why = describeFailure(outcome.failure)
      // A single failure of the work on a volume is often caused by a Raft election, so only the third is recorded as
      // an event.
      if (count === 2) events.record('volume-stuck', { volume, why })
      const untilMs = clock.nowMs() + backoffMs(...RETRY_MS, count)
      this.#failures.set(volume, { count: count + 1, untilMs, why })
      refuse(outcome.failure)
    } finally {
      this.busy.delete(volume)
    }
  }

  #chores(): Chore[] {
    const { agreement, holdings, isBlocked, vms } = this.#ports
    const { state } = agreement.site
    if (!vms.isStarted || isBlocked()) return []
    return [
      ...vms.grants().flatMap(({ vm }) => (state.vms[vm] ? this.#forHolder(state.vms[vm]) : [])),
      ...(state.volumes ?? []).flatMap((record) => this.#forRecord(record)),
      ...holdings.ofCopies().flatMap((kept) => this.#forKept(kept)),
      ...this.#shelf
        .all()
        .flatMap((item): Chore[] =>
          this.#isNeeded(item) ? [] : [[item.volume.name, () => this.#clear(item)]],
        ),
    ]
  }

  #forHolder(vm: SiteVm): Chore[] {
    const { agreement, drivers, isUnconfirmed, self, vms } = this.#ports
    const grant = vms.grantOf(vm.id)
    const holder = { vm: vm.id, epoch: vm.epoch }
    const isGranted =
      grant?.spec === vm.spec && grant.deleting === vm.deleting && compareEpochs(grant.epoch, vm.epoch) === 0
    if (!isGranted || vm.host !== self || vm.move !== undefined) return []
    return volumesOf(vm).flatMap((held): Chore[] => {
      const name = held.volume
      const disk = volumeDisk(specOf(vm), name)
      const record = recordNamed(agreement.site.state, name)
      if (disk === undefined || isUnconfirmed(vm.id)) return []
      if (isLeaving(vm, name))
        return this.isInUse(vm.id, disk.slot)
          ? []
          : [[name, () => this.#store(vm, disk, recordFrom(vm, held))]]
      if (!record || !vms.isAsGranted(vm.id) || isGap(drivers.disks.stateOf(vm.id)?.[disk.slot])) return []
      const made = { name, ...holder, ...(record.content && { image: record.content.image }) }
      return [[name, () => proposeSite(this.#ports, { kind: 'volume-attached', ...made })]]
    })
  }

  #forRecord(record: VolumeRecord): Chore[] {
    const { agreement, self } = this.#ports
    const { content, host, lostWith, name } = record
    if (lostWith !== undefined) {
      const point = this.#keptPoint(lostWith, name)
      // The VM's host may have written more than the standby has, so the standby is the source only while the host is
      // unreachable.
      const isSource = host === self || (record.standby === self && !this.#ports.reaches(host ?? ''))
      // If the log has lost the deletion of the volume's VM, or the volume's release from it, the volume is on the shelf.
      const isReleased = point === undefined && this.#keepsLastDisks(lostWith)
      const shelved =
        this.#hasDeleted(lostWith) || isReleased
          ? this.#shelf.all().findLast(({ isSecond, volume }) => volume.name === name && !isSecond)
          : undefined
      const found =
        isSource && (shelved?.volume.content ?? point?.disks[volumeDisk(specOf(point), name)?.slot ?? -1])
      return found ? [[name, () => this.#release(lostWith, record, found)]] : []
    }
    if (content === undefined) return []
    const item = this.#shelf.find(name, content.image)
    const isShelved = item?.generation === agreement.site.generation && !item.isSecond
    const isHeir = item !== undefined && host !== undefined && isRemoved(agreement.mesh.state, host)
    if (host === self ? !isShelved : isHeir || this.#isNextHost(record))
      return [[name, () => this.#keep(record, content)]]
    const isDue = item === undefined && this.#isSecondHost(record) && this.#ports.reaches(host ?? '')
    return isDue ? [[name, () => this.#copy(record, content)]] : []
  }

  *#copy(record: VolumeRecord, content: DiskImage): Routine {
    yield* this.#ports.catchUp()
    if (recordNamed(this.#ports.agreement.site.state, record.name) === record)
      yield* this.#shelve(record, content, { isSecond: true })
  }

  /** Stores a free volume on this host, and proposes this host as the volume's host. */
  *#keep(record: VolumeRecord, content: DiskImage): Routine {
    const { agreement, catchUp, self } = this.#ports
    const { host, name } = record
    // Catch up first, because a log that is being replayed names images that are long gone.
    yield* catchUp()
    if (recordNamed(agreement.site.state, name) !== record) return
    yield* this.#shelve(record, content)
    if (host === self) return
    const kept = { name, image: content.image, host: self, ...(host && { from: host }) }
    yield* proposeSite(this.#ports, { kind: 'volume-keep', ...kept })
  }

  /**
   * Returns the work of salvaging volumes from a kept copy. A forced failover may continue from a copy of the log that
   * is older than a volume. The disks that this host has kept still have the volume's data, so the volume is added as a
   * free volume. The point is then marked, so that a volume which an operator deletes later is not added again.
   */
  #forKept(kept: Holding): Chore[] {
    const { point } = kept
    const vm = this.#ports.agreement.site.state.vms[point.vm]
    if (vm === undefined || this.#salvaged.has(point)) return []
    const generation = point.epoch[2]
    if (compareHomes(vm.epoch, point.epoch) !== 0 || vm.epoch[2] === generation) return []
    const [first] = volumesOf(point)
    return first === undefined ? [] : [[first.volume, () => this.#salvage(kept, vm.epoch[2])]]
  }

  /** @param since The generation of the log that has taken the VM from this host. */
  *#salvage({ isSalvaged, point }: Holding, since: number): Routine {
    const { agreement, catchUp } = this.#ports
    const { site } = agreement
    yield* catchUp()
    for (const held of isSalvaged ? [] : volumesOf(point)) {
      const content = point.disks[volumeDisk(specOf(point), held.volume)?.slot ?? -1]
      if (!content || isGap(content) || this.#isKnown(held.volume, since)) continue
      yield* this.#shelve(recordFrom(point, held), content, { generation: point.epoch[2] })
    }
    yield* this.#salvaged.add(point, (vm) => deletedUnder(site.state, vm) !== undefined)
  }

  /**
   * Finds the recovery point of the VM's last disks on this host. A restore raises the epoch in the log first. If the
   * host went down before it replaced the disks, their point has the previous epoch. The point has a later epoch if the
   * log was recovered from a copy that lacks a restore.
   */
  #keptPoint({ epoch, vm }: Holder, volume: string): Point | undefined {
    const { holdings, vms } = this.#ports
    const { disks } = this.#ports.drivers
    const kept = holdings.of(vm).filter(({ role }) => role === 'kept')
    const newest = kept
      .map(({ point }) => point)
      .filter((point) => compareHomes(point.epoch, epoch) === 0 && volumeIn(point, volume))
      .sort((a, b) => compareEpochs(a.epoch, b.epoch))
      .at(-1)
    if (newest !== undefined && compareEpochs(newest.epoch, epoch) >= 0) return newest
    const isUnstored = disks
      .keptCopies()
      .some((each) => each.vm === vm && kept.every(({ copy }) => copy !== each.name))
    if (isUnstored || vms.grantOf(vm) !== undefined || lookUpDisks(disks, vm) !== 'absent') return undefined
    return kept.findLast(({ point }) => compareEpochs(nextPlacement(point.epoch, epoch[2]), epoch) === 0)
      ?.point
  }

  /** Whether this host has stored the disks that the VM had here last as a recovery point. */
  #keepsLastDisks({ epoch, vm }: Holder): boolean {
    const isLast = ({ point, role }: Holding): boolean =>
      role === 'kept' && compareHomes(point.epoch, epoch) === 0 && compareEpochs(point.epoch, epoch) >= 0
    return this.#ports.holdings.of(vm).some(isLast)
  }

  /**
   * Whether this host should take over the free volume. If two hosts both think so, both fetch the volume, and the log
   * accepts one of them.
   */
  #isNextHost({ host }: VolumeRecord): boolean {
    const { agreement, reaches, self } = this.#ports
    if (host !== undefined && (this.#stays(host) || isRemoved(agreement.mesh.state, host) || !reaches(host)))
      return false
    return this.#hostsByDisk().find((id) => id === self || reaches(id)) === self
  }

  #isSecondHost({ host }: VolumeRecord): boolean {
    return host !== undefined && this.#hostsByDisk().find((id) => id !== host) === this.#ports.self
  }

  /** Returns the hosts that can store a volume, the host with the largest disk first. */
  #hostsByDisk(): PeerId[] {
    return Object.values(this.#ports.agreement.site.state.hosts)
      .filter((each) => !isWitness(each) && this.#stays(each.id))
      .sort((a, b) => b.diskBytes - a.diskBytes || (a.id < b.id ? -1 : 1))
      .map(({ id }) => id)
  }

  #stays(id: PeerId): boolean {
    const { mesh, site } = this.#ports.agreement
    return refusesVms(mesh.state, id) === '' && !isResting(site.state, id)
  }

  *#store(vm: SiteVm, { slot, source }: SlottedDisk, record: VolumeRecord): Routine {
    const { agreement, discard, drivers, hasTakenCopy, vms } = this.#ports
    const holder = { vm: vm.id, epoch: vm.epoch }
    const isAttaching = (): boolean => recordNamed(agreement.site.state, record.name) !== undefined
    const contentIn = (disks: DiskState): DiskImage => {
      const unmade = isAttaching() ? undefined : source
      return (isGap(disks[slot]) ? unmade : disks[slot]) ?? GAP
    }
    // A VM that was never started can be deleted without the images of its other disks.
    const hasMadeDisks = drivers.disks.has(vm.id) || vms.lacksDisks(vm.id)
    if (!hasMadeDisks && vm.origin === undefined && !hasTakenCopy(vm.id)) {
      const isUnchanged = isAttaching() && vm.disks[slot]?.image === source?.image
      return yield* this.#release(holder, record, isUnchanged ? GAP : contentIn(vm.disks))
    }
    const { disks } = yield* waitFor<{ disks: DiskState }>((done) => vms.capture(vm.id, done))
    try {
      yield* this.#release(holder, record, contentIn(disks))
    } finally {
      discard(imagesOf(disks))
    }
  }

  *#release(holder: Holder, record: VolumeRecord, { bytes, image }: DiskImage): Routine {
    const command = { kind: 'volume-release', name: record.name, ...holder, host: this.#ports.self } as const
    const stored = isGap({ image, bytes }) ? undefined : yield* this.#shelve(record, { image, bytes })
    yield* proposeSite(this.#ports, { ...command, ...(stored && { stored }) })
  }

  /**
   * Downloads a volume's image and records it on the shelf, this host's list of the unattached volumes that it stores.
   * An image that was captured here needs the download too, because a capture stores only what the guest has changed.
   */
  *#shelve(
    { lostWith: _lost, standby: _standby, ...record }: VolumeRecord,
    content: DiskImage,
    how: Partial<Pick<Shelved, 'generation' | 'isSecond'>> = {},
  ): Routine<VolumeRecord> {
    const { agreement, manifests, pull } = this.#ports
    const { image } = content
    using _use = this.#ports.use(image)
    const holders = record.host ? [record.host] : []
    yield* waitFor((done) => pull({ images: [content], holders }, () => {}, done))
    const manifest = yield* readManifest(manifests, image)
    const volume = { ...record, content, dataBytes: dataBytesOf(manifest) }
    yield* this.#shelf.put({ volume, image, generation: agreement.site.generation, ...how })
    return volume
  }

  #isNeeded(item: Shelved): boolean {
    return this.#isUsed(item) || this.deleted().some(({ volume }) => this.#itemOf(volume) === item)
  }

  /**
   * Whether this host must keep the image that it stores for an unattached volume. That includes the time in which a
   * command that names this host may still be committed.
   */
  #isUsed({ image, isSecond, volume: { name } }: Shelved): boolean {
    const { agreement, reaches, self } = this.#ports
    const record = recordNamed(agreement.site.state, name)
    if (record?.content?.image === image) {
      const { host } = record
      const mayBeLast =
        host !== undefined && (host === self || isRemoved(agreement.mesh.state, host) || !reaches(host))
      if (mayBeLast || this.#isNextHost(record) || this.#isSecondHost(record)) return true
      // Each restart drains this host for a moment, so a drain does not drop this host's spare copy of another host's
      // volume.
      if (isSecond && !this.#stays(self)) return true
    }
    const holder = holderOf(agreement.site.state, name)
    return holder
      ? holder.host === self &&
          (isLeaving(holder, name) || this.#hasDeleted({ vm: holder.id, epoch: holder.epoch }))
      : !!record?.lostWith && [record.host, record.standby].includes(self)
  }

  /** Whether this host has deleted the VM, which it reports to a log that has lost the deletion. */
  #hasDeleted({ epoch, vm }: Holder): boolean {
    const { vms } = this.#ports
    return vms.promiseOf(vm)?.isDeleted === true && vms.hasGivenUp(vm, epoch)
  }

  *#clear(item: Shelved): Routine {
    const { agreement, catchUp, self } = this.#ports
    const { image, volume } = item
    yield* catchUp()
    if (this.#isNeeded(item)) return
    const { generation, state } = agreement.site
    const isNamesake = (name: string): boolean => name.startsWith(volume.name.slice(0, 50))
    const isKnown =
      volumeIn(holderOf(state, volume.name), volume.name)?.source?.image === image ||
      state.volumes?.some(({ content, name }) => content?.image === image && isNamesake(name)) ||
      state.deletedVolumes?.some(
        (each) => each.volume.content?.image === image && isNamesake(each.volume.name),
      ) ||
      state.formerVolumes?.some(
        (each) => each.image === image && isNamesake(each.name) && each.generation > item.generation,
      )
    // A spare copy of another host's volume is never added to a recovered log: its volume may have been attached or
    // deleted while this host was away.
    if (item.generation !== generation && !isKnown && !item.isSecond) {
      yield* proposeSite(this.#ports, { kind: 'volume-present', volume, host: self })
      return
    }
    yield* this.#drop(item)
  }

  *#drop(item: Shelved): Routine {
    try {
      yield* this.#shelf.remove(item)
    } finally {
      this.#ports.discard([item.image])
    }
  }
}
