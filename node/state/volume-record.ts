/** A volume while it is no disk of a VM (volumes.ts). */
import { diskImage } from '../../protocols/disk-state.ts'
import { epoch } from '../../protocols/epoch.ts'
import { LAST_COPIES } from '../../protocols/features.ts'
import { name, peerId, vmId } from '../../protocols/ids.ts'
import { IMAGE_BYTES_MAX } from '../../protocols/limits.ts'
import { boolean, integer, type Of, optional, record, since, text } from '../../protocols/shape.ts'

export const volumeRecord = record({
  name,
  project: text(63, 0),
  sizeMiB: integer(1, 2 ** 40),
  /** As the mark of a disk (node/vm/mountable.ts). */
  isMountable: boolean,
  /** Absent while it is blank or lost. */
  content: optional(diskImage),
  dataBytes: integer(0, IMAGE_BYTES_MAX),
  /** The host that has its data. Absent until one has fetched the image from which it was created. */
  host: optional(peerId),
  /** Its holder, which was deleted or failed over without its host. */
  lostWith: optional(record({ vm: vmId, epoch })),
  /** Of a lost one: the host whose copy of its deleted holder was in sync. It may release the volume in place of `host`. */
  standby: since(LAST_COPIES, optional(peerId)),
})
export type VolumeRecord = Of<typeof volumeRecord>
