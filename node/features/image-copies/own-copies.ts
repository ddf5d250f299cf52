/**
 * The part of a keeper of pinned images: it fetches a copy when the mesh's leader asks, and reports a copy that is no
 * longer complete. The leader then asks again, which repairs the copy.
 */
import type { Timer } from '../../../protocols/clock.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { type Outcome, refuse } from '../../../protocols/outcome.ts'
import { poll, type Routine } from '../../base/routine.ts'
import { mayKeepPin, type MeshPin, pinsKeptBy } from '../../state/mesh-pins.ts'
import { isWitness } from '../../state/site.ts'
import { memory } from '../../toolkit/feature.ts'
import { proposeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { connectedOf } from '../../toolkit/lookup.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { isClosed } from '../../toolkit/relations.ts'
import { PROGRESS_MS } from '../fleets/keepers.ts'
import type { Context, Handlers } from './context.ts'

/** The download of a copy. It protects the image until the mesh's log names this host as a keeper. */
type Fetch = { doneBytes: number; end?: Outcome<unknown>; expiry?: Timer; stop(): void }

/** The time after the leader's last request at which a download is given up, and no longer protects its image. */
const LEASE_MS = 60_000
/** The interval at which a keeper counts the chunks of a copy in which no read has found damage. */
const CHECK_MS = 3_600_000

const stateAt = memory((context: Context) => ({
  runner: context.bugs.runner('the copy of a pinned image'),
  fetches: new Map<ImageId, Fetch>(),
  checkedMs: new Map<ImageId, number>(),
}))

export const OWN_COPIES = {
  *'image.keep'(context, { params: { image } }) {
    const { fetches, runner } = stateAt(context)
    const pin = yield* acceptPin(context, image)
    const fetch = fetches.get(image) ?? startFetch(context, pin)
    fetch.expiry?.cancel()
    fetch.expiry = runner.after(LEASE_MS, () => fetch.stop())
    const end = yield* poll(PROGRESS_MS, () => fetch.end)
    if (end === undefined) return { isKept: false, doneBytes: fetch.doneBytes }
    // The next request starts a new download, because the copy may be damaged by then.
    fetches.delete(image)
    // The pin protects the copy of a recorded keeper, which is asked only to confirm or repair it.
    if (pin.keepers.includes(context.config.identity.peer)) fetch.stop()
    if (!end.ok) refuse(end.failure)
    return { isKept: yield* context.retention.remoteCopies.holdsAll([image]), doneBytes: pin.bytes }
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

function startFetch(context: Context, { bytes, image, keepers, site }: MeshPin): Fetch {
  const { config, observation, retention } = context
  const { fetches } = stateAt(context)
  const use = retention.use(image)
  const fetch: Fetch = {
    doneBytes: 0,
    stop() {
      if (fetch.end === undefined) download.cancel()
      if (fetches.get(image) === fetch) fetches.delete(image)
      use.release()
    },
  }
  const holders = new Set([
    ...keepers.filter((host) => observation.liveness.reaches(host)),
    ...connectedOf(context, site),
  ])
  holders.delete(config.identity.peer)
  const download = context.pull(
    { images: [{ image, bytes }], holders: [...holders] },
    ({ doneBytes }) => (fetch.doneBytes = doneBytes),
    (end) => (fetch.end = end),
  )
  fetches.set(image, fetch)
  return fetch
}
