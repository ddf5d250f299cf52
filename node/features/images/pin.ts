/** Handles `image pin` for one peer, and `image unpin`. ../image-copies/ handles `image pin --copies`. */
import { must, ok, refuse } from '../../../protocols/outcome.ts'
import { chunkCount } from '../../../storage/images/manifest.ts'
import { attempt, waitFor } from '../../base/routine.ts'
import { IMAGE_ID } from '../../rpc/operations/row.ts'
import type { MeshPin } from '../../state/mesh-pins.ts'
import { ask } from '../../toolkit/ask.ts'
import { proposeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { findAwakePeer, namingPeers, splitName, theOne, uniqueNameOf } from '../../toolkit/lookup.ts'
import { findImage } from './catalog.ts'
import { pinsNamed } from './search.ts'
import { countStoredChunks, readManifest } from './store/stored-chunks.ts'
import type { Context, Handlers } from './context.ts'

/**
 * The timeout for pinning an image on another peer. That peer counts the stored chunks of the image, which may hold a
 * terabyte.
 */
const PIN_MS = 20_000

export const IMAGE_PINS = {
  /** Pins or unpins an image, on this peer or on the named peer. Unpinning without a peer also ends `--copies`. */
  *'image.pin'(context, { params, hops }) {
    const { name: typed, peer, undo } = params
    const endsCopies = undo && peer === undefined && hops === 0
    // A pin that another peer has made a moment ago may be missing in this peer's copy of the log.
    const { leader } = context.agreement.mesh
    if (endsCopies && leader !== undefined) yield* tryToCatchUp(context, 'mesh')
    const pin = endsCopies ? findPin(context, typed) : undefined
    const found = pin === undefined ? findImage(context, typed) : ok(pin)
    // A full id is accepted without a catalog entry, because a peer of another site knows the image only by its id.
    if (!found.ok && !IMAGE_ID.test(typed)) refuse(found.failure)
    const { image, name } = found.ok ? found.value : { image: typed, name: '' }
    const { config, ports, retention } = context
    const { peer: self } = config.identity
    const id = peer === undefined ? self : findAwakePeer(context, peer, 'the pin').id
    if (id !== self)
      return yield* ask(context, id, 'image.pin', { name: image, undo }, { hops, timeoutMs: PIN_MS })
    if (!undo && !ports.manifests.has(image))
      refuse({ code: 'NOT_HELD', image: name || image, peer: uniqueNameOf(context, self) })
    if (undo) yield* waitFor((done) => retention.pins.unpin(image, done))
    else yield* waitFor((done) => retention.pins.pin({ image, name, atMs: ports.clock.wallMs() }, done))
    if (pin !== undefined) yield* proposeMesh(context, { kind: 'image-unpin', image })
    const manifest = yield* attempt(readManifest(ports.manifests, image))
    const view = {
      image,
      name,
      ...namingPeers(context, { peer: self }),
      pinned: retention.pins.has(image),
      ...(pin && { released: pin.keepers.map((host) => uniqueNameOf(context, host)) }),
    }
    if (!manifest.ok) return { ...view, chunks: 0, missing: 0 }
    const { missing } = yield* countStoredChunks(manifest.value, ports.chunks)
    return { ...view, chunks: chunkCount(manifest.value), missing }
  },
} satisfies Handlers

/**
 * Finds the pin with `--copies` of an image. A name that this site's catalog lacks is compared with the names under
 * which images were pinned, so that a pin can be ended from any site, and after `image rm`.
 */
function findPin(context: Context, typed: string): MeshPin | undefined {
  const { state } = context.agreement.mesh
  const { name, site } = splitName(typed)
  const isOwn = site === undefined || site === context.config.identity.siteName
  const listed = findImage(context, name)
  if (isOwn && listed.ok) return state.pins?.[listed.value.image]
  const pins = pinsNamed(context, typed)
  return pins.length === 0 ? undefined : must(theOne('image', typed, [pins], ({ image }) => image))
}
