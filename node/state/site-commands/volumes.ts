/** Commands about volumes (../volumes.ts), and the names of volumes that come with the disks of a VM. */
import { epoch } from '../../../protocols/epoch.ts'
import { PROTECTED_SITES, RUNTIMES, SAFE_DEFAULTS } from '../../../protocols/features.ts'
import { imageId, name, peerId, ulid, vmId } from '../../../protocols/ids.ts'
import { DELETED_MAX, FORMER_VOLUMES_MAX, SPEC_BYTES_MAX } from '../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { optional, record, since } from '../../../protocols/shape.ts'
import { type AnyRow, type At, siteRow } from '../commands.ts'
import { inProject } from '../access/projects.ts'
import { HOST, itself, OPERATOR } from '../access/proposers.ts'
import { overQuota } from '../access/quotas.ts'
import { generationOf } from '../recovery.ts'
import { type DeletedVolume, type SiteState, volumeDeletionFields } from '../site.ts'
import { changeRecord } from '../vm-changes.ts'
import { type VolumeRecord, volumeRecord } from '../volume-record.ts'
import {
  type HeldVolume,
  holderOf,
  isLeaving,
  isTaken,
  otherName,
  recordFrom,
  recordNamed,
  refusal,
  renamedIn,
  setRecord,
  volumeIn,
  volumesOf,
  whyNoMore,
} from '../volumes.ts'
import { busy, hasEpoch } from './checks.ts'

export const VOLUME_COMMANDS = {
  'volume-create': siteRow({ volume: volumeRecord })({
    level: RUNTIMES,
    by: OPERATOR,
    uncommitted: 'applied',
    apply: (state, { volume }, at) => added(state, volume, at),
  }),

  /**
   * Deletes a volume. A volume that is being detached becomes an ordinary disk, so that a host without the space to
   * store it can still delete its VM. With `kept`, a volume that has a record and is not lost can be undeleted.
   */
  'volume-delete': siteRow({ name, kept: since(PROTECTED_SITES, optional(record(volumeDeletionFields))) })({
    level: RUNTIMES,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply(state, { kept, name }, at) {
      const vm = holderOf(state, name)
      const volume = recordNamed(state, name)
      if (!vm && !volume) return failed({ code: 'NOT_FOUND', what: 'volume', name })
      if (vm && !isLeaving(vm, name)) return failed(refusal(name, 'held', vm.name))
      if (vm?.move) return busy(vm)
      noteFormer(state, volume ?? { name }, at)
      if (vm) changeRecord(state, vm, { spec: renamedIn(vm, name, undefined) }, at)
      if (kept && volume && volume.lostWith === undefined) {
        const earlier = state.deletedVolumes ?? []
        state.deletedVolumes = [...earlier, { ...kept, volume }]
        if (earlier.length === DELETED_MAX) purge(state, earlier[0] as DeletedVolume, at)
      }
      return recorded(state, name, undefined)
    },
  }),

  /** Makes a deleted volume free again. `id` names its deletion. */
  'volume-undelete': siteRow({ id: ulid })({
    level: PROTECTED_SITES,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { id }, at) {
      const deleted = state.deletedVolumes?.find((each) => each.id === id)
      if (deleted === undefined) return notDeleted(id)
      const outcome = added(state, deleted.volume, at)
      if (outcome.ok) unlist(state, deleted)
      return outcome
    },
  }),

  /** Makes the deletion of a volume final, so that its host deletes the data. */
  'volume-purge': siteRow({ id: ulid })({
    level: PROTECTED_SITES,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply(state, { id }, at) {
      const deleted = state.deletedVolumes?.find((each) => each.id === id)
      if (deleted === undefined) return notDeleted(id)
      purge(state, deleted, at)
      return ok(undefined)
    },
  }),

  /** Completes the attachment of a volume, after the VM's host has made the disk from `image`. */
  'volume-attached': siteRow({ name, vm: vmId, epoch, image: optional(imageId) })({
    level: RUNTIMES,
    by: HOST,
    uncommitted: 'dropped',
    apply(state, { name, ...command }, at) {
      const vm = state.vms[command.vm]
      const isSame =
        vm && hasEpoch(vm, command.epoch) && recordNamed(state, name)?.content?.image === command.image
      if (!isSame || !volumeIn(vm, name)) return changed(name)
      noteFormer(state, recordNamed(state, name) ?? { name }, at)
      return recorded(state, name, undefined)
    },
  }),

  /**
   * Frees a volume after the host has stored the guest's data. Without `stored`, the disk was never made, and the
   * volume keeps its earlier content.
   */
  'volume-release': siteRow({ name, vm: vmId, epoch, host: peerId, stored: optional(volumeRecord) })({
    level: RUNTIMES,
    by: itself('host'),
    // A recovery applies an uncommitted entry of this kind, because the host may already have deleted the disk.
    uncommitted: 'applied',
    apply(state, { host, name, stored, ...command }, at) {
      const vm = state.vms[command.vm]
      const known = recordNamed(state, name)
      const data = stored?.content && { content: stored.content, dataBytes: stored.dataBytes, host }
      if (known?.lostWith?.vm === command.vm && [known.host, known.standby].includes(host)) {
        const { host: _host, lostWith: _lost, standby: _standby, ...found } = known
        return recorded(state, name, { ...found, ...data })
      }
      const disk = volumeIn(vm, name)
      if (!disk || vm?.host !== host || !hasEpoch(vm, command.epoch) || !isLeaving(vm, name))
        return changed(name)
      if (vm.move !== undefined) return busy(vm)
      const freed = vm.deletion && { freedBy: vm.id }
      if (data || !known) setRecord(state, name, { ...recordFrom(vm, disk), ...data, ...freed })
      else if (freed) setRecord(state, name, { ...known, ...freed })
      changeRecord(state, vm, { spec: renamedIn(vm, name, undefined) }, at)
      return ok(undefined)
    },
  }),

  /** Records that `host` has fetched a free volume's image, and stores it in place of the host `from`. */
  'volume-keep': siteRow({ name, image: imageId, host: peerId, from: optional(peerId) })({
    level: RUNTIMES,
    by: itself('host'),
    uncommitted: 'applied',
    apply(state, { from, host, image, name }) {
      const known = recordNamed(state, name)
      if (known?.content?.image !== image || known.host !== from) return changed(name)
      return recorded(state, name, { ...known, host })
    },
  }),

  /** Adds a volume that a host stores, and that this log has lost in a recovery. */
  'volume-present': siteRow({ volume: volumeRecord, host: peerId })({
    level: RUNTIMES,
    by: itself('host'),
    uncommitted: 'applied',
    apply(state, { host, volume }) {
      const isUsed = (each: string): boolean => isTaken(state, each)
      const name = isUsed(volume.name) ? otherName(volume.name, 'found', isUsed) : volume.name
      const refused = whyNoMore(state, name)
      return refused ? failed(refused) : recorded(state, name, { ...volume, name, host })
    },
  }),
}

/** Adds a free volume, if its name is free and the site and its project have room for it. */
function added(state: SiteState, volume: VolumeRecord, { level }: At): Outcome<undefined> {
  const { name, project, sizeMiB } = volume
  if (isTaken(state, name)) return failed({ code: 'NAME_TAKEN', what: 'volume', name })
  const spec = JSON.stringify({ cpus: 0, memoryMiB: 0, disks: [{ sizeMiB }], ...inProject(project) })
  const refused = whyNoMore(state, name) ?? overQuota(state, { id: '', name, spec }, level)
  return refused ? failed(refused) : recorded(state, name, volume)
}

function purge(state: SiteState, deleted: DeletedVolume, at: At): void {
  unlist(state, deleted)
  noteFormer(state, deleted.volume, at)
}

function unlist(state: SiteState, { id }: DeletedVolume): void {
  state.deletedVolumes &&= state.deletedVolumes.filter((each) => each.id !== id)
}

const notDeleted = (name: string): Outcome<never> =>
  failed({ code: 'NOT_FOUND', what: 'deleted volume', name })

/**
 * Remembers in a recovered log that a volume is deleted, or that its stored image ends with an attachment. A host that
 * has missed the recovery would otherwise take its own copy for a volume that the log has lost.
 */
function noteFormer(
  state: SiteState,
  { content, name }: Pick<VolumeRecord, 'content' | 'name'>,
  { level }: At,
): void {
  const generation = generationOf(state)
  if (generation === 0 || level < SAFE_DEFAULTS) return
  const former = { name, generation, ...(content && { image: content.image }) }
  state.formerVolumes = [...(state.formerVolumes ?? []), former].slice(-FORMER_VOLUMES_MAX)
}

function recorded(...change: Parameters<typeof setRecord>): Outcome<undefined> {
  setRecord(...change)
  return ok(undefined)
}

const changed = (volume: string): Outcome<never> => failed(refusal(volume, 'changed'))

type Bringing = { vm: string; spec: string; name?: string; origin?: unknown }

/**
 * Wraps the row of a command whose VM brings the data of its disks. A restore, a failover or a recovery must neither
 * fail because of a name nor touch another volume. So a volume whose name is taken gets its VM's name appended.
 *
 * @param from With `point`, volumes are renamed only if the command's `origin` names a recovery point. With `host`, the
 * disks are the VM's newest, and may have been made from a volume's record in this log.
 */
export const bringingVolumes = <Row extends AnyRow<SiteState>>(row: Row, from: 'host' | 'point'): Row => ({
  ...row,
  apply(state: SiteState, command: Bringing, at: At) {
    const spec = at.level < RUNTIMES ? command.spec : withFreeVolumeNames(state, command, from)
    return row.apply(state, { ...command, spec } as never, at)
  },
})

export function withFreeVolumeNames(state: SiteState, command: Bringing, from: 'host' | 'point'): string {
  const next = { ...command }
  const isOwn = ({ source, volume }: HeldVolume): boolean => {
    if (command.origin !== undefined) return false
    const holder = holderOf(state, volume)
    const image = recordNamed(state, volume)?.content?.image
    return from === 'point' || (holder ? holder.id === command.vm : !!image && image === source?.image)
  }
  for (const disk of volumesOf(command)) {
    if (isOwn(disk) || !isTaken(state, disk.volume, command.vm)) continue
    const isUsed = (each: string): boolean => isTaken(state, each, command.vm) || !!volumeIn(next, each)
    const holder = command.name ?? state.vms[command.vm]?.name ?? ''
    const spec = renamedIn(next, disk.volume, otherName(disk.volume, holder, isUsed))
    next.spec = Buffer.byteLength(spec) > SPEC_BYTES_MAX ? renamedIn(next, disk.volume, undefined) : spec
  }
  return next.spec
}
