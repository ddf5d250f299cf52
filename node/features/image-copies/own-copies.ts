/**
 * The part of a holder of pinned images: it fetches a copy when the mesh's leader asks, and reports a copy that is no
 * longer complete. The leader then asks again, which repairs the copy.
 */
import type { ImageId } from '../../../protocols/ids.ts'
import { MESH_PINS_MAX } from '../../../protocols/limits.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { cancellable, type Routine } from '../../base/routine.ts'
import { mayKeepPin, type MeshPin, pinsKeptBy } from '../../state/mesh-pins.ts'
import { isWitness } from '../../state/site.ts'
import { memory } from '../../toolkit/feature.ts'
import { FollowedWork } from '../../toolkit/followed-work.ts'
import { proposeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { connectedOf } from '../../toolkit/lookup.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { isClosed } from '../../toolkit/relations.ts'
import { PROGRESS_MS } from '../fleets/revisions.ts'
import type { Context, Handlers } from './context.ts'

/** The time after the leader's last request at which a download is given up, and no longer protects its image. */
const IDLE_MS = 60_000
/** The interval at which a holder counts the chunks of a copy in which no read has found damage. */
const CHECK_MS = 3_600_000

const stateAt = memory(({ bugs, ports }: Context) => ({
  /** A download protects its image also after its end, until the mesh's log names this host as a holder. */
  downloads: new FollowedWork<true>(ports.clock, bugs.runner('the copy of a pinned image'), {
    waitMs: PROGRESS_MS,
    freshMs: Infinity,
    idleMs: IDLE_MS,
    max: MESH_PINS_MAX,
  }),
  doneBytes: new Map<ImageId, number>(),
  checkedMs: new Map<ImageId, number>(),
}))

export const OWN_COPIES = {
  *'image.keep'(context, { params: { image } }) {
    const { doneBytes, downloads } = stateAt(context)
    const pin = yield* acceptPin(context, image)
    const hasEnded = yield* downloads.follow(image, image, (signal) => download(context, pin, signal))
    if (!hasEnded) return { isKept: false, doneBytes: doneBytes.get(image) ?? 0 }
    const isKept = yield* context.retention.remoteCopies.holdsAll([image])
    // The next request repairs a copy that has lost chunks. The pin protects the copy of a recorded holder, which is
    // asked only to confirm or repair it.
    if (!isKept || pin.keepers.includes(context.config.identity.peer)) downloads.forget(image)
    return { isKept, doneBytes: pin.bytes }
  },
} satisfies Handlers

export const COPY_CHECKS: Loop<Context> = {
  name: 'copy-checks',
  on: 'every-peer',
  due(context) {
    const { agreement, config, ports, retention } = context
    const { checkedMs } = stateAt(context)
    const self = config.identity.peer
    const images = pinsKeptBy(agreement.mesh.state, self)
      .filter(({ damaged }) => !damaged.includes(self))
      .map(({ image }) => image)
    for (const image of checkedMs.keys()) if (!images.includes(image)) checkedMs.delete(image)
    const isOld = (image: ImageId): boolean =>
      ports.clock.nowMs() - (checkedMs.get(image) ?? -Infinity) >= CHECK_MS
    return images.filter((image) => isOld(image) || retention.damage.images.has(image))
  },
  delayMs: 5_000,
  retryMs: 60_000,
  *run(context, image) {
    const { config, ports, retention } = context
    if (yield* retention.remoteCopies.holdsAll([image]))
      stateAt(context).checkedMs.set(image, ports.clock.nowMs())
    else yield* proposeMesh(context, { kind: 'image-damaged', image, peer: config.identity.peer })
  },
}

/** Returns the pin of an image, or refuses if this host may not keep it. The asking peer's choice is not relied on. */
function* acceptPin(context: Context, image: ImageId): Routine<MeshPin> {
  const { agreement, config } = context
  const { site } = config.identity
  if (agreement.mesh.state.pins?.[image] === undefined) yield* tryToCatchUp(context, 'mesh')
  const pin = agreement.mesh.state.pins?.[image] ?? refuse({ code: 'NOT_FOUND', what: 'pin', name: image })
  if (isWitness(config.capacity) || !mayKeepPin(agreement.mesh.state, pin, site))
    refuse({ code: 'USAGE', why: 'it may not hold the image' })
  if (pin.site !== site && isClosed(context))
    refuse({ code: 'USAGE', why: 'it is closed to other sites, which could not fetch the copy' })
  return pin
}

function* download(
  context: Context,
  { bytes, image, keepers, site }: MeshPin,
  signal: AbortSignal,
): Routine<true> {
  const { config, observation, pull, retention } = context
  const { doneBytes } = stateAt(context)
  const use = retention.use(image)
  signal.addEventListener('abort', () => use.release())
  const holders = new Set([
    ...keepers.filter((host) => observation.liveness.reaches(host)),
    ...connectedOf(context, site),
  ])
  holders.delete(config.identity.peer)
  const wanted = { images: [{ image, bytes }], holders: [...holders] }
  try {
    yield* cancellable(signal, (done) => pull(wanted, (now) => doneBytes.set(image, now.doneBytes), done))
    return true
  } finally {
    doneBytes.delete(image)
  }
}
