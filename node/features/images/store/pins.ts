/**
 * Records the images that an operator has pinned on this peer. Their chunks are kept until the images are unpinned,
 * also across restarts.
 */
import type { ImageId } from '../../../../protocols/ids.ts'
import { PINS_MAX } from '../../../../protocols/limits.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import { type Pin, pinOp, pinsIn, unpinOp } from '../../../../storage/records.ts'
import type { Store } from '../../../../storage/store.ts'

export class Pins {
  readonly #store: Store
  /** The records of the images that an operator has pinned on this peer, as far as they are written to disk. */
  readonly #pins: Map<ImageId, Pin>
  readonly #writing = new Set<Pin>()

  constructor(store: Store) {
    this.#store = store
    this.#pins = new Map(pinsIn(store).map((pin) => [pin.image, pin]))
  }

  has(image: ImageId): boolean {
    return this.#pins.has(image) || this.#writing.values().some((pin) => pin.image === image)
  }

  list(): Pin[] {
    return [...this.#pins.values(), ...this.#writing]
  }

  /** Pins an image. The pin takes effect at once, so that the image is not deleted while the pin is written to disk. */
  pin(pin: Pin, done: Done<void>): void {
    if (this.#pins.has(pin.image)) return done(ok(undefined))
    if (this.#pins.size + this.#writing.size >= PINS_MAX)
      return done(failed({ code: 'USAGE', why: `there are ${PINS_MAX} pins on this peer already` }))
    this.#writing.add(pin)
    this.#store.write([pinOp(pin)], true, (outcome) => {
      this.#writing.delete(pin)
      if (outcome.ok) this.#pins.set(pin.image, pin)
      done(outcome)
    })
  }

  /** Unpins an image. The image stays protected until the pin is deleted from disk. */
  unpin(image: ImageId, done: Done<void>): void {
    if (!this.has(image)) return done(ok(undefined))
    this.#store.write([unpinOp(image)], true, (outcome) => {
      if (outcome.ok) this.#pins.delete(image)
      done(outcome)
    })
  }
}
