/**
 * Checks the image quota of a host before a VM is placed there. The chosen host is asked whether it has space for the
 * images that it lacks; if not, the next host is chosen. A host that does not answer is accepted.
 */
import { missingOf, type Missing } from '../../../migration/availability/missing-chunks.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { FRAME_SHARE } from '../../../protocols/limits.ts'
import { ok } from '../../../protocols/outcome.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { Host } from '../../placement/filters.ts'
import type { Placement } from '../../placement/place.ts'
import type { Params } from '../../rpc/operations.ts'
import { ask } from '../../toolkit/ask.ts'
import { readManifest } from '../images/store/stored-chunks.ts'
import type { Context, Handlers } from './context.ts'

/**
 * The timeout for a host's answer, which is short because an operator waits. A host that answers later is accepted, and
 * may still refuse when it downloads the images.
 */
const ANSWER_MS = 2_000

export function* placeWithinQuota(
  context: Pick<Context, 'rpc'>,
  place: (hosts: readonly Host[]) => Routine<Placement>,
  candidates: readonly Host[],
  params: Params<'image.room'>,
): Routine<Placement> {
  let hosts = candidates
  for (;;) {
    const placed = yield* place(hosts)
    if (!placed.ok) return placed
    const room = yield* attempt(ask(context, placed.host, 'image.room', params, { timeoutMs: ANSWER_MS }))
    if (room.ok || room.failure.code !== 'QUOTA') return placed
    const why = describeFailure(room.failure)
    hosts = hosts.map((host) => (host.id === placed.host ? { ...host, available: false, why } : host))
  }
}

export const PLACEMENT_QUOTA = {
  /**
   * Fails with QUOTA if this host has no space for the missing chunks of the images or for their disks, and cannot free
   * enough. Runs on the chosen host.
   */
  *'image.room'({ retention, ports }, { params: { what, images, pool } }) {
    let bytes = 0
    for (const { image, dataBytes } of images) {
      // An early start has just counted the image's chunks, which takes seconds.
      const counted = retention.incomplete.markOf([image])
      const missing = counted
        ? ok(counted.totalBytes - counted.doneBytes)
        : yield* attempt(missingBytes(ports, image))
      // Without its manifest, all data of the image counts as missing.
      bytes += missing.ok ? missing.value : dataBytes
    }
    yield* retention.quota.canReserve(what, bytes * FRAME_SHARE)
    const { checkRoom } = ports.drivers.disks
    if (checkRoom !== undefined) yield* waitFor((done) => checkRoom(pool, what, images, done))
    return { room: true }
  },
} satisfies Handlers

function* missingBytes({ chunks, manifests }: Context['ports'], image: ImageId): Routine<number> {
  const manifest = yield* readManifest(manifests, image)
  const missing = yield* waitFor<Missing>((done) => missingOf(manifest, chunks, done))
  return missing.count * manifest.chunkBytes
}
