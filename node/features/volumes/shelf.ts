/** The shelf is the list, on disk, of the free volumes whose images this host stores. */
import { codec } from '../../../protocols/codec.ts'
import { type ImageId, imageId } from '../../../protocols/ids.ts'
import { boolean, integer, type Of, optional, record } from '../../../protocols/shape.ts'
import { key } from '../../../storage/keyspace.ts'
import type { Store } from '../../../storage/store.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import { volumeRecord } from '../../state/volume-record.ts'

/**
 * The record of an unattached volume whose image this host stores. `generation` is the generation of the site's log
 * when the log last had the volume. `isSecond` marks a second copy: the log names another host for the volume.
 */
const shape = record({
  volume: volumeRecord,
  image: imageId,
  generation: integer(0, Number.MAX_SAFE_INTEGER),
  isSecond: optional(boolean),
})
const shelved = codec('volume', shape, 4_096)
export type Shelved = Of<typeof shape>

export class Shelf {
  readonly #store: Store
  readonly #items: Map<string, Shelved>

  constructor(store: Store) {
    this.#store = store
    this.#items = new Map(store.recovered(key('volume')).map(([at, value]) => [at, shelved.decode(value)]))
  }

  all(): Shelved[] {
    return [...this.#items.values()]
  }

  find(name: string, image: ImageId): Shelved | undefined {
    return this.#items.get(key('volume', name, image))
  }

  *put(item: Shelved): Routine {
    const at = key('volume', item.volume.name, item.image)
    const value = shelved.encode(item)
    yield* waitFor((done) => this.#store.write([{ kind: 'put', key: at, value }], true, done))
    this.#items.set(at, item)
  }

  *remove(item: Shelved): Routine {
    const at = key('volume', item.volume.name, item.image)
    yield* waitFor((done) => this.#store.write([{ kind: 'del', key: at }], true, done))
    this.#items.delete(at)
  }
}
