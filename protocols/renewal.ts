/**
 * A renewal is a request, in a VM's record, to replace some of the VM's disks. The host shuts the guest down, makes a
 * snapshot, replaces the listed disks and the user data, and starts the guest with its new spec
 * (node/reconcile/disk-changes.ts). No other disk is touched. The host needs no leader for this, and performs each
 * renewal once, by its id.
 */
import { imageId, ulid } from './ids.ts'
import { DISKS_MAX, IMAGE_BYTES_MAX, POINT_DESCRIPTION_MAX, SPEC_BYTES_MAX } from './limits.ts'
import { integer, list, type Of, optional, record, text } from './shape.ts'

export const renewal = record({
  /** The id of the renewal (a replacement of some of a VM's disks), and also of the snapshot that is made before it. */
  id: ulid,
  description: text(POINT_DESCRIPTION_MAX),
  /** The VM's spec before its disks are replaced, which is stored with the snapshot that is made first. */
  was: text(SPEC_BYTES_MAX),
  disks: list(
    record({ slot: integer(0, DISKS_MAX - 1), image: imageId, bytes: integer(0, IMAGE_BYTES_MAX) }),
    DISKS_MAX,
  ),
  /** The new user data. It comes from a fleet's revision, which every peer may read, so its secrets are sealed. */
  userData: optional(text(SPEC_BYTES_MAX, 0)),
  /** The time that the guest gets to shut down before it is killed. */
  graceMs: integer(0, 3_600_000),
})
export type Renewal = Of<typeof renewal>
