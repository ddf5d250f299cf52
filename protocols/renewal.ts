/**
 * A renewal, in the record of a VM: its host shuts the guest down, makes a snapshot, replaces these disks and the user data, and starts it
 * with its new spec (node/reconcile/disk-changes.ts). No other disk is touched. The host needs no leader for that, and does it once for each id.
 */
import { imageId, ulid } from './ids.ts'
import { DISKS_MAX, IMAGE_BYTES_MAX, POINT_DESCRIPTION_MAX, SPEC_BYTES_MAX } from './limits.ts'
import { integer, list, type Of, optional, record, text } from './shape.ts'

export const renewal = record({
  /** Also that of the snapshot. */
  id: ulid,
  description: text(POINT_DESCRIPTION_MAX),
  /** The spec that the snapshot gets. */
  was: text(SPEC_BYTES_MAX),
  disks: list(
    record({ slot: integer(0, DISKS_MAX - 1), image: imageId, bytes: integer(0, IMAGE_BYTES_MAX) }),
    DISKS_MAX,
  ),
  /** From a revision, which every peer may read. Its secrets are sealed. */
  userData: optional(text(SPEC_BYTES_MAX, 0)),
  /** A guest that has not shut down by then is killed. */
  graceMs: integer(0, 3_600_000),
})
export type Renewal = Of<typeof renewal>
