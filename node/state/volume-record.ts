/** The record of a volume while it is not a disk of a VM (volumes.ts). */
import { diskImage } from '../../protocols/disk-state.ts'
import { epoch } from '../../protocols/epoch.ts'
import { LAST_COPIES, PROTECTED_SITES } from '../../protocols/features.ts'
import { name, peerId, vmId } from '../../protocols/ids.ts'
import { IMAGE_BYTES_MAX } from '../../protocols/limits.ts'
import { boolean, integer, type Of, optional, record, since, text } from '../../protocols/shape.ts'

export const volumeRecord = record({
  name,
  project: text(63, 0),
  sizeMiB: integer(1, 2 ** 40),
  /** Whether the host's kernel may mount the volume, like `mountable` of a disk (node/vm/mountable.ts). */
  isMountable: boolean,
  /** The image with the volume's data; absent while the volume is blank or lost. */
  content: optional(diskImage),
  dataBytes: integer(0, IMAGE_BYTES_MAX),
  /**
   * The host that has the volume's data. It is absent until a host has fetched the image from which the volume was
   * created.
   */
  host: optional(peerId),
  /** For a lost volume, the VM that held it, and that was deleted or failed over without its host. */
  lostWith: optional(record({ vm: vmId, epoch })),
  /**
   * For a lost volume, the standby whose copy of the deleted VM was in sync. That standby may release the volume in
   * place of `host`.
   */
  standby: since(LAST_COPIES, optional(peerId)),
  /** The VM whose deletion has freed the volume. No other VM has held it since, so an undelete of that VM takes it back. */
  freedBy: since(PROTECTED_SITES, optional(vmId)),
})
export type VolumeRecord = Of<typeof volumeRecord>
