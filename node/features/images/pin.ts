/** Handles `image pin` and `image unpin`. */
import { refuse } from '../../../protocols/outcome.ts'
import { chunkCount } from '../../../storage/images/manifest.ts'
import { attempt, waitFor } from '../../base/routine.ts'
import { IMAGE_ID } from '../../rpc/operations/row.ts'
import { ask } from '../../toolkit/ask.ts'
import { findAwakePeer, namingPeers, uniqueNameOf } from '../../toolkit/lookup.ts'
import { findImage } from './catalog.ts'
import { countStoredChunks, readManifest } from './store/stored-chunks.ts'
import type { Handlers } from './context.ts'

/**
 * The timeout for pinning an image on another peer. That peer counts the stored chunks of the image, which may hold a
 * terabyte.
 */
const PIN_MS = 20_000

export const IMAGE_PINS = {
  /** Pins or unpins an image, on this peer or on the named peer. */
  *'image.pin'(context, { params, hops }) {
    const { name: typed, peer, undo } = params
    const found = findImage(context, typed)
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
    const manifest = yield* attempt(readManifest(ports.manifests, image))
    const view = { image, name, ...namingPeers(context, { peer: self }), pinned: retention.pins.has(image) }
    if (!manifest.ok) return { ...view, chunks: 0, missing: 0 }
    const { missing } = yield* countStoredChunks(manifest.value, ports.chunks)
    return { ...view, chunks: chunkCount(manifest.value), missing }
  },
} satisfies Handlers
