/**
 * Checks that each disk and volume has the data that it should have. Guests write numbered stamps, each of which refers
 * to the stamp that the guest found on the disk. A guest must find the last acknowledged stamp, or a descendant of that
 * stamp. Only a command that is meant to may roll a disk back, and then only to an earlier state of the same disk.
 */
import { volumeIn } from '../../../node/state/volumes.ts'
import { diskIn, type SlottedDisk, slotted } from '../../../node/vm/disk-slots.ts'
import { packState } from '../../../node/vm/firmware-state.ts'
import { isImageOf } from '../../../node/vm/runtimes.ts'
import { specOf } from '../../../node/vm/spec/stored-spec.ts'
import { compareEpochs, compareHomes, type Epoch } from '../../../protocols/epoch.ts'
import { isCreatedAfter, isSameMachine } from '../../../node/vm/twins.ts'
import type { SimHost } from '../../host.ts'
import type { Flag, Orders } from '../orders.ts'
import type { Guest, Shops } from '../shops.ts'
import { isDrill } from './changes.ts'

/**
 * The index of the chunk to which guests write their numbered test data (stamps). No image has data there, and even the
 * smallest blank disk includes it.
 */
const CHUNK = 3
/** The interval between a guest's writes. A guest also writes as soon as it runs. */
const WRITE_MS = 3_000

/**
 * A fake TPM state, so that moves, recovery points and exports have a state to carry. An import checks the length field
 * after the header.
 */
const TPM_STATE = packState({ uefi: Buffer.alloc(0), tpm: Buffer.from('header\0\0\0\x0ekeys') }) as Buffer

export type Stamp = {
  readonly number: number
  readonly after: Stamp | undefined
  readonly disk: Disk
  readonly atMs: number
}

type Disk = {
  /** The VM, slot and host in which a guest last used the disk. */
  vm: string
  name: string
  slot: number
  host: SimHost
  /** The site that has the disk. It also changes when the disk's VM moves while stopped. */
  site: string
  seenMs: number
  /** The epoch of the guest that last used the disk. */
  epoch: Guest['epoch']
  /** The last time at which a guest found this disk's data in a volume of another name. */
  renamedMs?: number
  /** The volume's new name, in the form of `nameOf`, if it was renamed on arrival at another site. */
  alias?: string
  readonly volume: string | undefined
  /** The generation of the site's log under which a guest first used the disk. */
  readonly madeIn: number
  /** The last acknowledged test write (stamp), which the next guest has to find on the disk. */
  last: Stamp | undefined
  /** Whether the disk's only copy was on a host that has died. */
  isLost: boolean
}

export class Data {
  readonly #shops: Shops
  readonly #orders: Orders
  readonly #flag: Flag
  readonly #stamps: Stamp[] = []
  readonly #disks = new Set<Disk>()
  /** The VMs that have ever belonged to a fleet. A VM that leaves its fleet may still have an update pending. */
  readonly #tills = new Set<string>()
  /** Each VM's site, and the epoch in which the VM arrived there with its disks. */
  readonly #homes = new Map<string, { readonly epoch: Epoch; readonly site: string }>()
  readonly #epochs = new Map<string, readonly { epoch: Epoch; host: SimHost; sinceMs: number }[]>()
  readonly #writtenMs = new WeakMap<object, number>()
  /** The time of the oldest recovery point that each VM has ever had. */
  readonly #firstSavedMs = new Map<string, number>()
  /** The time at which each VM's TPM got its keys. */
  readonly #keyedMs = new Map<string, number>()

  constructor(shops: Shops, orders: Orders, flag: Flag) {
    this.#shops = shops
    this.#orders = orders
    this.#flag = flag
  }

  get writes(): number {
    return this.#stamps.length
  }

  look(): void {
    const { nowMs } = this.#shops.world
    const vms = this.#shops.vms()
    for (const { id, isOfFleet, record, site } of vms.values()) {
      if (isOfFleet) this.#tills.add(id)
      if (compareHomes(record.epoch, this.#homes.get(id)?.epoch ?? [0, 0, 0, 0]) <= 0) continue
      this.#homes.set(id, { epoch: record.epoch, site })
      // A recovery point also brings a volume that was being removed when it was made.
      for (const disk of this.#disks)
        if (disk.vm === id && (disk.volume === undefined || volumeIn(record, disk.volume))) disk.site = site
    }
    for (const disk of this.#disks) {
      const vm = vms.get(disk.vm)
      if (vm === undefined || disk.volume === undefined || volumeIn(vm.record, disk.volume)) continue
      const volume = diskIn(specOf(vm.record), disk.slot)?.volume
      if (volume?.startsWith(`${disk.volume}-`)) disk.alias = nameOf({ ...disk, site: vm.site, volume })
    }
    for (const guest of this.#shops.guests()) {
      const epochs = this.#epochs.get(guest.vm) ?? []
      const newest = epochs.at(-1)
      // The VM's newer ownership epoch does not count if that epoch's host has died and a recovery of the site's log
      // has lost the epoch.
      const isVoid =
        newest !== undefined && this.#shops.dead.has(newest.host) && this.#isPlacedByRecoveredLog(guest)
      const order = isVoid ? 1 : compareEpochs(guest.epoch, newest?.epoch ?? [0, 0, 0, 0])
      // Writes of a guest need not survive once an operator has forced a newer guest to start, or forced the VM's
      // deletion.
      if (order < 0 || isDrill(guest.spec)) continue
      if (!vms.has(guest.vm) && this.#orders.mayDestroy(guest.vm, 'disk 0')) continue
      if (order > 0)
        this.#epochs.set(guest.vm, [...epochs, { epoch: guest.epoch, host: guest.host, sinceMs: nowMs }])
      // A guest that has started early finds its data only when the chunks with which it boots have arrived.
      if (guest.life.waiting?.isBoot === true) continue
      if (nowMs < (this.#writtenMs.get(guest.life) ?? -Infinity) + WRITE_MS) continue
      this.#writtenMs.set(guest.life, nowMs)
      if (guest.spec.tpm === true) this.#useTpm(guest)
      for (const disk of slotted(guest.spec))
        if (disk.media !== 'cdrom' && !isImageOf(guest.spec, disk)) this.#use(guest, disk)
    }
  }

  saved({ atMs, vm }: { readonly atMs: number; readonly vm: string }): void {
    const { world } = this.#shops
    const ageMs = world.clock().wallMs() - atMs
    // A recovery point from the future means that its host's clock has jumped, so the point may be of any age.
    const madeMs = ageMs < -WRITE_MS ? 0 : world.nowMs - ageMs
    this.#firstSavedMs.set(vm, Math.min(madeMs, this.#firstSavedMs.get(vm) ?? Infinity))
  }

  /** Returns the last site of a VM, even after the VM was deleted. */
  siteOf(vm: string): string | undefined {
    return this.#homes.get(vm)?.site
  }

  /** Returns the last acknowledged test write (stamp) on the VM's first disk. */
  lastOf(vm: string): Stamp | undefined {
    return this.#disks.values().find((disk) => disk.vm === vm && disk.slot === 0)?.last
  }

  /** Marks as lost the disks of a dead host of which no other host has a copy. */
  died(host: SimHost, hasCopy: (vm: string, volume: string | undefined) => boolean): void {
    for (const disk of this.#disks) {
      const free = this.#shops.stateOf(disk.site)?.volumes?.find(({ name }) => name === disk.volume)
      const holder = this.#shops.vms().get(disk.vm)
      if (free?.host !== undefined) disk.isLost ||= free.host === host.terms.id
      else if (disk.host === host || holder?.host === host) disk.isLost ||= !hasCopy(disk.vm, disk.volume)
    }
  }

  /** Returns the disks that no guest has used since `sinceMs`, although no command has destroyed them. */
  unseenSince(sinceMs: number): Disk[] {
    return [...this.#disks].filter(
      (disk) =>
        Math.max(disk.seenMs, disk.renamedMs ?? 0) < sinceMs &&
        disk.last !== undefined &&
        !this.#mayBeGone(disk),
    )
  }

  #isPlacedByRecoveredLog({ epoch, host, vm }: Guest): boolean {
    const { record, site = '' } = this.#shops.vms().get(vm) ?? {}
    return (
      this.#shops.recovered.has(site) &&
      record?.host === host.terms.id &&
      compareEpochs(record.epoch, epoch) === 0
    )
  }

  #useTpm({ host, spec, vm }: Guest): void {
    const { variables } = host.disks.shelf
    if (variables.has(vm)) return
    const keyedMs = this.#keyedMs.get(vm)
    if (keyedMs !== undefined && !(this.#mayGoBack(vm, keyedMs) && this.#wasSavedBefore(vm, keyedMs)))
      this.#flag('blank disk', `${host.terms.site}/${spec.name}`, `its TPM has no keys on ${host.terms.name}`)
    variables.set(vm, TPM_STATE)
    this.#keyedMs.set(vm, this.#shops.world.nowMs)
  }

  /** Returns whether the VM may have a recovery point that lacks a write made at `atMs`. */
  #wasSavedBefore(vm: string, atMs: number): boolean {
    return (this.#firstSavedMs.get(vm) ?? 0) < atMs + WRITE_MS
  }

  #use(guest: Guest, { readOnly, slot, volume }: SlottedDisk): void {
    const { epoch, host, spec, vm } = guest
    const content = host.hypervisor.read(vm, slot, CHUNK)
    const found =
      this.#stamps[Number(/^stamp (\d+)/.exec(Buffer.from(content?.subarray(0, 32) ?? []).toString())?.[1])]
    const here = {
      vm,
      name: spec.name,
      epoch,
      slot,
      host,
      site: host.terms.site,
      seenMs: this.#shops.world.nowMs,
    }
    const known = this.#diskOf(guest, slot, volume, found)
    // A fleet's updates replace the system disk of its VMs, so that disk is not checked.
    const isSystem = slot === 1 && this.#tills.has(vm)
    const fault = isSystem ? undefined : this.#faultOf(guest, { slot, volume }, known, found)
    if (fault !== undefined)
      this.#flag(
        fault,
        `${here.site}/${spec.name}`,
        `${volume ?? `disk ${slot}`} has ${describe(found)} on ${host.terms.name}, after ${describe(known?.last)}`,
      )
    // A lost host that returns runs its outdated guest for a moment. The disk's recorded site is not changed for that
    // guest, because the disks have left with the VM.
    const home = this.#homes.get(vm)
    if (home && compareHomes(guest.epoch, home.epoch) < 0) {
      if (known === undefined) return
      Object.assign(here, { site: known.site, epoch: known.epoch })
    }
    const disk: Disk = Object.assign(known ?? { volume, madeIn: epoch[2] }, here, {
      last: known?.last,
      isLost: false,
    })
    if (known === undefined || !follows(found, known.last)) disk.last = found
    this.#disks.add(disk)
    if (readOnly === true) return
    const stamp = { number: this.#stamps.length, after: found, disk, atMs: here.seenMs }
    this.#stamps.push(stamp)
    host.hypervisor.write(vm, slot, CHUNK, Buffer.from(`stamp ${stamp.number} `), () => {
      if (follows(stamp, disk.last)) disk.last = stamp
    })
  }

  #diskOf(
    { epoch, host, vm }: Guest,
    slot: number,
    volume: string | undefined,
    found: Stamp | undefined,
  ): Disk | undefined {
    const all = [...this.#disks].filter((disk) => disk.volume === volume)
    if (volume === undefined) return all.find((disk) => disk.vm === vm && disk.slot === slot)
    // The disk is also matched by VM, because a guest runs at its new site before the log of that site lists the VM.
    const near = all.filter((disk) => disk.site === host.terms.site || disk.vm === vm)
    // A host that has missed the recovery of its site's log cannot know a volume that was made since. If it makes one of
    // that name for another VM, that is a second volume.
    const knowable = near.filter(
      (disk) =>
        disk.vm === vm ||
        disk.site !== host.terms.site ||
        disk.madeIn <= epoch[2] ||
        disk.epoch[2] <= epoch[2],
    )
    const known = near.find((disk) => disk === found?.disk) ?? knowable.at(-1)
    // A volume may come back under another name when its own name is taken. Its data then counts as found.
    if (known !== undefined || found === undefined) return known
    const { disk } = found
    if (follows(found, disk.last)) disk.renamedMs = this.#shops.world.nowMs
    // An arriving guest uses a volume's old name until the log of the new site has found that the name is taken.
    const isNamesake = (each: Disk): boolean =>
      each !== disk && each.volume === disk.volume && each.site === disk.site
    // The name may also belong to an older copy, which was saved when a recovered log took the VM for deleted.
    const isTaken =
      this.#disks.values().some(isNamesake) ||
      this.#shops.stateOf(disk.site)?.volumes?.some(({ name }) => name === disk.volume) === true
    if (disk.vm === vm && follows(found, disk.last) && isTaken) this.#disks.delete(disk)
    // The recovery of a site brings a volume along in the state of its replica, and so does a fork, the new VM that
    // replaces a dead host's VM.
    const wasHere =
      this.siteOf(disk.vm) === host.terms.site ||
      this.#orders
        .formerVms()
        .some(
          ({ id, record, site }) =>
            id === disk.vm && site === host.terms.site && compareHomes(record.epoch, disk.epoch) > 0,
        )
    const hasCome =
      disk.vm === vm ||
      (disk.site !== host.terms.site && wasHere) ||
      (isSameMachine(disk.vm, vm) && this.#shops.dead.has(disk.host))
    if (hasCome && this.#mayGoBack(disk.vm, disk.seenMs)) this.#disks.delete(disk)
    return undefined
  }

  #faultOf(
    { host, vm }: Guest,
    { slot, volume }: Pick<Disk, 'slot' | 'volume'>,
    known: Disk | undefined,
    found: Stamp | undefined,
  ): string | undefined {
    const other = found?.disk.volume
    if (volume !== undefined && found !== undefined && volume.split('-')[0] !== other?.split('-')[0])
      return 'data of another'
    if (known === undefined || follows(found, known.last)) return undefined
    if (this.#orders.mayDestroy(known.vm, nameOf(known))) return undefined
    if (!known.isLost && !this.#mayGoBack(vm, known.seenMs) && !this.#mayGoBack(known.vm, known.seenMs))
      return found === undefined ? 'blank disk' : 'lost write'
    if (found !== undefined) return slot === 0 && !isRelated(found, known) ? 'data of another' : undefined
    // A blank disk is acceptable if a recovery point is older than the first write. But a volume that the point lacks
    // must not be recreated empty.
    const isMadeAnew = volume !== undefined && host.disks.shelf.vms.get(vm)?.[slot]?.standsFor !== undefined
    const firstMs = this.#stamps.find(({ disk }) => disk === known)?.atMs ?? 0
    return isMadeAnew || !this.#wasSavedBefore(vm, firstMs) ? 'blank disk' : undefined
  }

  #mayGoBack(vm: string, sinceMs: number): boolean {
    const isForced = this.#orders
      .about(vm)
      .some(({ command, forces }) => forces === true && command === 'vm start')
    // The guest that a restore replaces may run on for a while. A guest that was abandoned by force may run until its
    // host is back.
    const lastMs = ({ forces }: { forces?: boolean }): number =>
      forces === true ? this.#epochSinceMs(vm, sinceMs) : sinceMs - WRITE_MS
    return (
      isForced ||
      this.#orders
        .about(vm)
        .some(
          (order) => order.goesBack === true && (order.end === 'unknown' || order.endedMs >= lastMs(order)),
        )
    )
  }

  /** Returns the start time of the epoch that the VM had at `atMs`. */
  #epochSinceMs(vm: string, atMs: number): number {
    return this.#epochs.get(vm)?.findLast(({ sinceMs }) => sinceMs <= atMs)?.sinceMs ?? 0
  }

  #mayBeGone(disk: Disk): boolean {
    const names = [nameOf(disk), disk.alias ?? []].flat()
    if (disk.isLost || names.some((name) => this.#orders.mayDestroy(disk.vm, name))) return true
    // A rollback may remove a disk that was added later. A volume must survive even a rollback.
    return disk.volume === undefined && disk.slot > 0 && this.#mayGoBack(disk.vm, disk.seenMs)
  }
}

export const nameOf = ({ site, slot, volume }: Disk): string =>
  volume === undefined ? `disk ${slot}` : `volume ${site}/${volume}`

/** Whether `stamp`, a numbered value that a guest has written to its disk, is `earlier` or was written on top of it. */
export function follows(stamp: Stamp | undefined, earlier: Stamp | undefined): boolean {
  if (earlier === undefined) return true
  let at = stamp
  while (at !== undefined && at.number > earlier.number) at = at.after
  return at === earlier
}

/**
 * Returns whether the stamp (a numbered test write) was written to this disk, or to a disk from which this disk was
 * copied. A VM that came back from one repository also goes back to the backups of its earlier selves in another.
 */
function isRelated(stamp: Stamp, disk: Disk): boolean {
  for (let at = disk.last; at !== undefined; at = at.after) if (at.disk === stamp.disk) return true
  const { name, site, vm } = stamp.disk
  const isEarlierSelf = isSameMachine(vm, disk.vm) && isCreatedAfter(disk.vm, vm)
  return stamp.disk === disk || (isEarlierSelf && name === disk.name && site === disk.site)
}

export const describe = (stamp: Stamp | undefined): string =>
  stamp === undefined
    ? 'no data'
    : `the write at ${(stamp.atMs / 1_000).toFixed(1)} s to ${nameOf(stamp.disk)} of ${stamp.disk.site}/${stamp.disk.name}`
