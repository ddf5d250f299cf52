/** Messages for a host that cannot write, or whose `disks/` folder has no id or another one, usually because a mount is missing (node/drivers/qemu/disks/folder/folder-id.ts). */
import type { Failure } from '../../protocols/errors.ts'

/** The text that follows the host's name in a message. */
export const LACKS_FOLDER = 'lacks its folder of disks'
/** The text that follows the name of a host that cannot write to its data folder. */
export const CANNOT_WRITE = 'cannot write to its disk'

export const idRecordOf = (folder: string): string => `${folder}.id`

export const unknownFolderFailure = (folder: string): Failure => ({
  code: 'IO',
  path: folder,
  why: `is not the folder that its host had. Mount its disk, or delete ${idRecordOf(folder)} if that is lost; then restart the peer`,
})
