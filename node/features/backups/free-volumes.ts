/**
 * Describes free volumes as subjects of backups. The functions are pure.
 *
 * A free volume's backup is an ordinary record with the field `volume`, under an id that has the form of a VM's. So every
 * release keeps its data in a prune. Its spec has a key that no release supports, so none restores it as a VM. A site's
 * images are backed up in the same way (site-images.ts).
 */
import { hash } from 'node:crypto'
import { newUlid, type VmId } from '../../../protocols/ids.ts'
import { NAME_LENGTH_MAX } from '../../../protocols/limits.ts'
import type { Point } from '../../../protocols/points.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { inProject } from '../../state/access/projects.ts'
import type { SiteState } from '../../state/site.ts'
import type { VolumeRecord } from '../../state/volume-record.ts'
import { freeVolumes } from '../../state/volumes.ts'
import { IMAGE_PREFIX, VOLUME_PREFIX } from '../../vm/backup-labels.ts'

/** A free volume, or an image in the form of one. */
export type Savable = VolumeRecord & { readonly isImage?: boolean | undefined }
type Labelled = Pick<Savable, 'isImage' | 'name'>

export const labelOf = ({ isImage, name }: Labelled): string =>
  (isImage ? IMAGE_PREFIX : VOLUME_PREFIX) + name

/** Returns the free volumes that can be backed up: those whose data a host has, and blank ones. */
export const savableVolumes = (state: SiteState): VolumeRecord[] =>
  freeVolumes(state).filter(
    ({ content, host, lostWith }) => lostWith === undefined && (content === undefined || host !== undefined),
  )

/** Returns the id under which the backups of a volume are stored. It follows from the volume's site and name. */
export function volumeIdOf(site: string, { isImage, name }: Labelled): VmId {
  const bytes = hash('sha256', `${site}/${isImage ? IMAGE_PREFIX : ''}${name}`, 'buffer').values()
  return `${site}-${newUlid(0, () => (bytes.next().value ?? 0) / 256)}`
}

/**
 * Whether a volume needs no further backup. Nothing writes to a free volume, so one backup is enough. A blank volume has
 * nothing to lose, and must not make the backups of an earlier volume of its name expire.
 */
export const isSaved = ({ content }: VolumeRecord, newest: Backup | undefined): boolean =>
  newest !== undefined && (content === undefined || newest.point.disks[0]?.image === content.image)

/** Returns the recovery point that stands for a volume in its backup. */
export function pointOf(vm: VmId, volume: Savable, id: string, atMs: number): Point {
  const { content, project, sizeMiB } = volume
  // Release 0.3.0 lists the backup as that of a VM with this name. The prefix keeps it apart from a VM with the volume's name.
  const name = labelOf(volume).replace(':', '-').slice(0, NAME_LENGTH_MAX).replace(/-+$/, '')
  const machine = { version: 1, name, cpus: 1, memoryMiB: 32, disks: [{ sizeMiB }], ...inProject(project) }
  const spec = JSON.stringify({ ...machine, freeVolume: volume.name })
  const disks = content === undefined ? [] : [content]
  return {
    id,
    vm,
    name,
    epoch: [0, 0, 0, 0],
    number: 0,
    atMs,
    cause: 'backup',
    lineage: [],
    guest: 'off',
    spec,
    disks,
  }
}

/** Returns the fields of a volume's record that its backup keeps beside the point. */
export const savedFields = ({
  dataBytes,
  isImage,
  isMountable,
  name,
  project,
  sizeMiB,
}: Savable): NonNullable<Backup['volume']> => ({
  name,
  project,
  sizeMiB,
  isMountable,
  dataBytes,
  ...(isImage && { isImage }),
})

/** Returns the name under which commands show a backup. */
export const nameOfBackup = ({
  point,
  volume,
}: { readonly point: { readonly name: string } } & Pick<Backup, 'volume'>): string =>
  volume === undefined ? point.name : labelOf(volume)
