/**
 * Prepares the download of an image whose manifest is here: finds the missing chunks, reserves disk space for them, and
 * copies those that lie in the backing files of this host's disks.
 */
import type { Done } from '../../protocols/outcome.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import { type Missing, missingOf } from '../availability/missing-chunks.ts'
import { copyFromBases } from './disk-base-chunks.ts'
import type { SwarmPorts } from './ports.ts'

type Callbacks = {
  /** Returns whether the download has ended, after which `done` is not called. */
  readonly isStopped: () => boolean
  /** Receives the reservation of disk space, which the caller must release. */
  readonly reserved: (room: { release(): void }) => void
}

/**
 * Calls `done` with the chunks that have to be fetched. `complete` is a fully held image of the same size, as for
 * `missingOf`.
 */
export function prepare(
  { manifest, complete }: { readonly manifest: Manifest; readonly complete: Manifest | undefined },
  { bases, chunks, reserveRoom }: Pick<SwarmPorts, 'bases' | 'chunks' | 'reserveRoom'>,
  { isStopped, reserved }: Callbacks,
  done: Done<Missing>,
): void {
  const finish: Done<Missing> = (outcome) => {
    if (!isStopped()) done(outcome)
  }
  const reserve: Done<Missing> = (found) => {
    if (isStopped() || !found.ok || found.value.count === 0) return finish(found)
    const { value: missing } = found
    const copy = (): void => {
      if (bases === undefined) finish(found)
      else copyFromBases(manifest, missing, { bases, chunks, isStopped }, finish)
    }
    if (reserveRoom === undefined) return copy()
    reserveRoom(manifest.image, missing.count * manifest.chunkBytes, (room) => {
      if (!room.ok) return finish(room)
      reserved(room.value)
      if (!isStopped()) copy()
    })
  }
  missingOf(manifest, chunks, reserve, complete)
}
