/** `image pin` and `image unpin`. */
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import { chunkCount } from '../../../storage/images/manifest.ts'
import { countStoredChunksCb } from './store/stored-chunks.ts'
import type { HandlersCb } from '../../toolkit/context.ts'
import { findAwakePeer, namingPeers, uniqueNameOf } from '../../toolkit/lookup.ts'
import { findImage } from './catalog.ts'
import { IMAGE_ID } from '../../rpc/operations/row.ts'

/** The other peer counts the stored chunks of the image, which may be a terabyte. */
const PIN_MS = 20_000

export const IMAGE_PINS = {
  /** `image pin` and `image unpin`, on this peer or another one. */
  'image.pin'(context, { params, done, hops }) {
    const { name: typed, peer, undo } = params
    const found = findImage(context, typed)
    // A peer of another site knows the image by its id only.
    if (!found.ok && !IMAGE_ID.test(typed)) return done(found)
    const { image, name } = found.ok ? found.value : { image: typed, name: '' }
    const { rpc, config, ports, retention } = context
    const { peer: self } = config.identity
    const id = peer === undefined ? self : must(findAwakePeer(context, peer, 'the pin')).id
    if (id !== self)
      return rpc.call(id, 'image.pin', { name: image, undo }, done, { hops, timeoutMs: PIN_MS })
    const show = (): void =>
      ports.manifests.get(image, (manifest) => {
        const view = {
          image,
          name,
          ...namingPeers(context, { peer: self }),
          pinned: retention.pins.has(image),
        }
        if (!manifest.ok) return done(ok({ ...view, chunks: 0, missing: 0 }))
        const chunks = chunkCount(manifest.value)
        countStoredChunksCb(manifest.value, ports.chunks, (stored) =>
          done(stored.ok ? ok({ ...view, chunks, missing: stored.value.missing }) : stored),
        )
      })
    if (!undo && !ports.manifests.has(image))
      return done(failed({ code: 'NOT_HELD', image: name || image, peer: uniqueNameOf(context, self) }))
    const written: Done<void> = (outcome) => (outcome.ok ? show() : done(outcome))
    if (undo) retention.pins.unpin(image, written)
    else retention.pins.pin({ image, name, atMs: ports.clock.wallMs() }, written)
  },
} satisfies HandlersCb
