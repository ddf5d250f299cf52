/**
 * Checks the image quota of a host before a VM is placed there. The chosen host is asked whether it has space for the
 * images that it lacks; if not, the next host is chosen. A host that does not answer, or has an older version, is
 * accepted.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { FRAME_SHARE } from '../../../protocols/limits.ts'
import { ok, type Outcome } from '../../../protocols/outcome.ts'
import { missingOf } from '../../../migration/availability/missing-chunks.ts'
import { oneByOne } from '../../base/tasks.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import type { Host } from '../../placement/filters.ts'
import type { Placement } from '../../placement/place.ts'
import type { Params } from '../../rpc/operations.ts'

export type RoomParams = Params<'image.room'>

/** An operator waits for it. A host that answers later is accepted, and may refuse when it downloads the images. */
const ANSWER_MS = 2_000

export function placeVm(
  context: Pick<Context, 'rpc'>,
  place: (hosts: readonly Host[], done: (placed: Placement) => void) => void,
  hosts: readonly Host[],
  params: RoomParams,
  done: (placed: Placement) => void,
): void {
  place(hosts, (placed) => {
    if (!placed.ok) return done(placed)
    const answered = (outcome: Outcome<unknown>): void => {
      if (outcome.ok || outcome.failure.code !== 'QUOTA') return done(placed)
      const why = describeFailure(outcome.failure)
      const others = hosts.map((host) =>
        host.id === placed.host ? { ...host, available: false, why } : host,
      )
      placeVm(context, place, others, params, done)
    }
    context.rpc.call(placed.host, 'image.room', params, answered, { timeoutMs: ANSWER_MS })
  })
}

export const PLACEMENT_QUOTA = {
  /**
   * Answers on the chosen host: QUOTA when it has no space for the missing parts of the images, and cannot free enough.
   */
  'image.room'({ retention, ports }, { params: { what, images }, done }) {
    oneByOne<(typeof images)[number], number>(
      images,
      ({ image, dataBytes }, next) => missingBytes(ports, image, dataBytes, next),
      (missing) => {
        const bytes = missing.reduce((sum, each) => sum + each, 0) * FRAME_SHARE
        retention.quota.canReserve(what, bytes, (outcome) => done(outcome.ok ? ok({ room: true }) : outcome))
      },
    )
  },
} satisfies HandlersCb

/** Size of the chunks that are missing here; all of the image's data when its manifest is missing. */
function missingBytes(
  { chunks, manifests }: Pick<Context['ports'], 'chunks' | 'manifests'>,
  image: ImageId,
  dataBytes: number,
  done: (bytes: number) => void,
): void {
  manifests.get(image, (manifest) => {
    if (!manifest.ok) return done(dataBytes)
    missingOf(manifest.value, chunks, (missing) =>
      done(missing.ok ? missing.value.count * manifest.value.chunkBytes : dataBytes),
    )
  })
}
