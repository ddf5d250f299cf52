/**
 * Each disk and volume has the data that it should have. Guests write numbered stamps, each of which follows the one that they found. A
 * guest must find the last stamp that was acknowledged, or one that follows it. Only a command that says so may take a disk back, and then
 * only to an earlier state of the same disk.
 */
import { volumeIn } from '../../../node/state/volumes.ts'
import { diskIn, type SlottedDisk, slotted } from '../../../node/vm/disk-slots.ts'
import { packState } from '../../../node/vm/firmware-state.ts'
import { isImageOf } from '../../../node/vm/runtimes.ts'
import { specOf } from '../../../node/vm/stored-spec.ts'
import { compareEpochs, compareHomes, type Epoch } from '../../../protocols/epoch.ts'
import { isSameMachine } from '../../../node/vm/twins.ts'
import type { SimHost } from '../../host.ts'
import type { Flag, Orders } from '../orders.ts'
import type { Guest, Shops } from '../shops.ts'
import { isDrill } from './changes.ts'

/** No image has data in this chunk, and the smallest blank disk has it. */
const CHUNK = 3
/** Between two writes of a guest. It also writes as soon as it runs. */
const WRITE_MS = 3_000

/** So that moves, points and exports have one to carry. An import checks the length after the header. */
const TPM_STATE = packState({ uefi: Buffer.alloc(0), tpm: Buffer.from('header\0\0\0\x0ekeys') }) as Buffer

export type Stamp = {
  readonly number: number
  readonly after: Stamp | undefined
  readonly disk: Disk
  readonly atMs: number
}

type Disk = {
  /** Where a guest has had it last. */
  vm: string
  name: string
  slot: number
  host: SimHost
  /** The site that has it, which a move of a stopped holder changes too. */
  site: string
  seenMs: number
  /** When a guest has last found its data in a volume of another name. */
  renamedMs?: number
  /** As `nameOf`, if it has come to another site under another name. */
  alias?: string
  readonly volume: string | undefined
  /** The stamp that the next guest has to find. */
  last: Stamp | undefined
  /** Its only copy was on a host that has died. */
  isLost: boolean
}

export class Data {
  readonly #shops: Shops
  readonly #orders: Orders
  readonly #flag: Flag
  readonly #stamps: Stamp[] = []
  readonly #disks = new Set<Disk>()
  /** VMs that a fleet has had. One that leaves it may take an update along. */
  readonly #tills = new Set<string>()
  /** By VM, its site and the epoch in which it came there. It has brought its disks along. */
  readonly #homes = new Map<string, { readonly epoch: Epoch; readonly site: string }>()
  readonly #epochs = new Map<string, readonly { epoch: Epoch; host: SimHost; sinceMs: number }[]>()
  readonly #writtenMs = new WeakMap<object, number>()
  /** By VM, the time of the oldest recovery point that it has ever had. */
  readonly #firstSavedMs = new Map<string, number>()
  /** By VM, when its TPM got its keys. */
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
      // The newer epoch is void if its host has died, and a recovery of the log has lost it.
      const isVoid =
        newest !== undefined && this.#shops.dead.has(newest.host) && this.#isPlacedByRecoveredLog(guest)
      const order = isVoid ? 1 : compareEpochs(guest.epoch, newest?.epoch ?? [0, 0, 0, 0])
      // What a guest writes after an operator has forced a newer one, or its deletion, is promised to nobody.
      if (order < 0 || isDrill(guest.spec)) continue
      if (!vms.has(guest.vm) && this.#orders.mayDestroy(guest.vm, 'disk 0')) continue
      if (order > 0)
        this.#epochs.set(guest.vm, [...epochs, { epoch: guest.epoch, host: guest.host, sinceMs: nowMs }])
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
    // After a jump of its host's clock the point may be of any time.
    const madeMs = ageMs < -WRITE_MS ? 0 : world.nowMs - ageMs
    this.#firstSavedMs.set(vm, Math.min(madeMs, this.#firstSavedMs.get(vm) ?? Infinity))
  }

  /** Its last site, also after it was deleted. */
  siteOf(vm: string): string | undefined {
    return this.#homes.get(vm)?.site
  }

  /** The last acknowledged stamp on the VM's first disk. */
  lastOf(vm: string): Stamp | undefined {
    return this.#disks.values().find((disk) => disk.vm === vm && disk.slot === 0)?.last
  }

  /** Writes off what no other host has. */
  died(host: SimHost, hasCopy: (vm: string, volume: string | undefined) => boolean): void {
    for (const disk of this.#disks) {
      const free = this.#shops.stateOf(disk.site)?.volumes?.find(({ name }) => name === disk.volume)
      const holder = this.#shops.vms().get(disk.vm)
      if (free?.host !== undefined) disk.isLost ||= free.host === host.terms.id
      else if (disk.host === host || holder?.host === host) disk.isLost ||= !hasCopy(disk.vm, disk.volume)
    }
  }

  /** The disks that no guest has had since that time, although no command has destroyed them. */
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

  /** Whether the VM may have a recovery point that lacks a write of that time. */
  #wasSavedBefore(vm: string, atMs: number): boolean {
    return (this.#firstSavedMs.get(vm) ?? 0) < atMs + WRITE_MS
  }

  #use(guest: Guest, { readOnly, slot, volume }: SlottedDisk): void {
    const { host, spec, vm } = guest
    const content = host.hypervisor.read(vm, slot, CHUNK)
    const found =
      this.#stamps[Number(/^stamp (\d+)/.exec(Buffer.from(content?.subarray(0, 32) ?? []).toString())?.[1])]
    const here = { vm, name: spec.name, slot, host, site: host.terms.site, seenMs: this.#shops.world.nowMs }
    const known = this.#diskOf(guest, slot, volume, found)
    // The updates of a fleet replace its system.
    const isSystem = slot === 1 && this.#tills.has(vm)
    const fault = isSystem ? undefined : this.#faultOf(guest, { slot, volume }, known, found)
    if (fault !== undefined)
      this.#flag(
        fault,
        `${here.site}/${spec.name}`,
        `${volume ?? `disk ${slot}`} has ${describe(found)} on ${host.terms.name}, after ${describe(known?.last)}`,
      )
    // A lost host that returns runs its guest for a moment. The disks have left with the VM all the same.
    const home = this.#homes.get(vm)
    if (home && compareHomes(guest.epoch, home.epoch) < 0) {
      if (known === undefined) return
      here.site = known.site
    }
    const disk: Disk = Object.assign(known ?? { volume }, here, { last: known?.last, isLost: false })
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
    { host, vm }: Guest,
    slot: number,
    volume: string | undefined,
    found: Stamp | undefined,
  ): Disk | undefined {
    const all = [...this.#disks].filter((disk) => disk.volume === volume)
    if (volume === undefined) return all.find((disk) => disk.vm === vm && disk.slot === slot)
    // A guest runs at its new site before the log there has it.
    const near = all.filter((disk) => disk.site === host.terms.site || disk.vm === vm)
    const known = near.find((disk) => disk === found?.disk) ?? near.at(-1)
    // A volume may come back under another name, when its own is taken. Its data is then accounted for.
    if (known !== undefined || found === undefined) return known
    const { disk } = found
    if (follows(found, disk.last)) disk.renamedMs = this.#shops.world.nowMs
    // A guest that arrives has the old name until the log of its new site has seen that it is taken.
    const isNamesake = (each: Disk): boolean =>
      each !== disk && each.volume === disk.volume && each.site === disk.site
    if (disk.vm === vm && follows(found, disk.last) && this.#disks.values().some(isNamesake))
      this.#disks.delete(disk)
    // The recovery of a site takes it along as its replica has it, and so does a fork of a dead host's VM.
    const hasCome =
      disk.vm === vm ||
      (disk.site !== host.terms.site && this.siteOf(disk.vm) === host.terms.site) ||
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
    // A point may be older than the first write. But a volume that the point lacks must not be made anew.
    const isMadeAnew = volume !== undefined && host.disks.shelf.vms.get(vm)?.[slot]?.standsFor !== undefined
    const firstMs = this.#stamps.find(({ disk }) => disk === known)?.atMs ?? 0
    return isMadeAnew || !this.#wasSavedBefore(vm, firstMs) ? 'blank disk' : undefined
  }

  #mayGoBack(vm: string, sinceMs: number): boolean {
    const isForced = this.#orders
      .about(vm)
      .some(({ command, forces }) => forces === true && command === 'vm start')
    // The guest that a restore replaces may run on for a while, and one that was given up until its host is back.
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

  /** When the epoch began that the VM had at that time. */
  #epochSinceMs(vm: string, atMs: number): number {
    return this.#epochs.get(vm)?.findLast(({ sinceMs }) => sinceMs <= atMs)?.sinceMs ?? 0
  }

  #mayBeGone(disk: Disk): boolean {
    const names = [nameOf(disk), disk.alias ?? []].flat()
    if (disk.isLost || names.some((name) => this.#orders.mayDestroy(disk.vm, name))) return true
    // An earlier state may lack a disk that was added. A volume outlives even that.
    return disk.volume === undefined && disk.slot > 0 && this.#mayGoBack(disk.vm, disk.seenMs)
  }
}

export const nameOf = ({ site, slot, volume }: Disk): string =>
  volume === undefined ? `disk ${slot}` : `volume ${site}/${volume}`

/** Whether `stamp` is `earlier`, or was written on top of it. */
export function follows(stamp: Stamp | undefined, earlier: Stamp | undefined): boolean {
  if (earlier === undefined) return true
  let at = stamp
  while (at !== undefined && at.number > earlier.number) at = at.after
  return at === earlier
}

/** Whether the stamp was written to this disk, or to one from which it was copied. */
function isRelated(stamp: Stamp, disk: Disk): boolean {
  for (let at = disk.last; at !== undefined; at = at.after) if (at.disk === stamp.disk) return true
  return stamp.disk === disk
}

export const describe = (stamp: Stamp | undefined): string =>
  stamp === undefined
    ? 'no data'
    : `the write at ${(stamp.atMs / 1_000).toFixed(1)} s to ${nameOf(stamp.disk)} of ${stamp.disk.site}/${stamp.disk.name}`
