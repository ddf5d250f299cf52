/**
 * Images that an operator has pinned on this peer. Their chunks are kept until they are unpinned, also across restarts.
 */
import type { ImageId } from '../../protocols/ids.ts'
import { PINS_MAX } from '../../protocols/limits.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import { chunkCount } from '../../storage/images/manifest.ts'
import { type Pin, pinOp, pinsIn, unpinOp } from '../../storage/records.ts'
import type { Store } from '../../storage/store.ts'
import type { Context } from '../api/context.ts'
import { findPeer, namingPeers, uniqueNameOf } from '../api/lookup.ts'
import type { CallOf } from '../rpc/operations.ts'
import { findImage } from '../api/images/catalog.ts'
import { countStoredChunks } from './stored-chunks.ts'

export class Pins {
  readonly #store: Store
  readonly #pins: Map<ImageId, Pin>

  constructor(store: Store) {
    this.#store = store
    this.#pins = new Map(pinsIn(store).map((pin) => [pin.image, pin]))
  }

  has(image: ImageId): boolean {
    return this.#pins.has(image)
  }

  list(): Pin[] {
    return [...this.#pins.values()]
  }

  /** Takes effect at once, so that the image is not deleted while the pin is written. */
  pin(pin: Pin, done: Done<void>): void {
    if (this.#pins.has(pin.image)) return done(ok(undefined))
    if (this.#pins.size >= PINS_MAX)
      return done(failed({ code: 'USAGE', why: `there are ${PINS_MAX} pins on this peer already` }))
    this.#pins.set(pin.image, pin)
    this.#store.write([pinOp(pin)], true, (outcome) => {
      if (!outcome.ok && this.#pins.get(pin.image) === pin) this.#pins.delete(pin.image)
      done(outcome)
    })
  }

  /** Takes effect once the pin is deleted from disk. */
  unpin(image: ImageId, done: Done<void>): void {
    const pin = this.#pins.get(image)
    if (pin === undefined) return done(ok(undefined))
    this.#store.write([unpinOp(image)], true, (outcome) => {
      if (outcome.ok && this.#pins.get(image) === pin) this.#pins.delete(image)
      done(outcome)
    })
  }
}

/** A peer of another site knows the image by its id only. */
const IMAGE_ID = /^[0-9a-f]{64}$/
/** The other peer counts the stored chunks of the image, which may be a terabyte. */
const PIN_MS = 20_000

/** `image pin` and `image unpin`, on this peer or another one. */
export function pinImage(context: Context, { params, done, hops }: CallOf<'image.pin'>): void {
  const { name: typed, peer, undo } = params
  const found = findImage(context, typed)
  if (!found.ok && !IMAGE_ID.test(typed)) return done(found)
  const { image, name } = found.ok ? found.value : { image: typed, name: '' }
  const { asking, config, ports, retention } = context
  const { peer: self } = config.identity
  if (peer !== undefined) {
    const target = findPeer(context, peer)
    if (!target.ok) return done(target)
    const { id } = target.value
    const request = { name: image, undo }
    if (id !== self) return asking.there(id, 'image.pin', request, done as Done<unknown>, hops, PIN_MS)
  }
  const show = (): void =>
    ports.manifests.get(image, (manifest) => {
      const view = { image, name, ...namingPeers(context, { peer: self }), pinned: retention.pins.has(image) }
      if (!manifest.ok) return done(ok({ ...view, chunks: 0, missing: 0 }))
      countStoredChunks(manifest.value, ports.chunks, (stored) =>
        done(
          stored.ok
            ? ok({ ...view, chunks: chunkCount(manifest.value), missing: stored.value.missing })
            : stored,
        ),
      )
    })
  if (!undo && !ports.manifests.list().includes(image))
    return done(failed({ code: 'NOT_HELD', image: name || image, peer: uniqueNameOf(context, self) }))
  const written: Done<void> = (outcome) => (outcome.ok ? show() : done(outcome))
  if (undo) retention.pins.unpin(image, written)
  else retention.pins.pin({ image, name, atMs: ports.clock.wallMs() }, written)
}
