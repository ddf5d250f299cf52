/**
 * Records the images that this peer keeps for other hosts, whose guests run on them before they have arrived there. A
 * hold outlasts the recovery point or the name of its image, and restarts of this peer. It ends only when that host says
 * so, or has left the mesh (node/features/early-starts/holders.ts).
 */
import { codec } from '../../../../protocols/codec.ts'
import { type ImageId, imageId, type PeerId, peerId } from '../../../../protocols/ids.ts'
import { HOLDS_MAX } from '../../../../protocols/limits.ts'
import { must, refuse } from '../../../../protocols/outcome.ts'
import { type Of, record, text } from '../../../../protocols/shape.ts'
import { key } from '../../../../storage/keyspace.ts'
import type { Store } from '../../../../storage/store.ts'
import { attempt, type Routine, waitFor } from '../../../base/routine.ts'
import type { Reference } from './references.ts'

/** The record `hold/<peer>/<image>`. `name` is the name of the VM. */
const holdShape = record({ peer: peerId, image: imageId, name: text(256) })
type Hold = Of<typeof holdShape>
const holdRecord = codec('hold', holdShape)
const keyOf = ({ image, peer }: Omit<Hold, 'name'>): string => key('hold', peer, image)

export class Holds {
  readonly #store: Store
  readonly #holds: Map<string, Hold>

  constructor(store: Store) {
    this.#store = store
    this.#holds = new Map(store.recovered(key('hold')).map(([at, value]) => [at, holdRecord.decode(value)]))
  }

  all(): Hold[] {
    return [...this.#holds.values()]
  }

  has(peer: PeerId, image: ImageId): boolean {
    return this.#holds.has(keyOf({ peer, image }))
  }

  references(): Reference[] {
    return this.all().map(({ image, name }) => ({ kind: 'hold', name, images: [image] }))
  }

  /** Keeps an image from now on, and returns when that is on disk. */
  *add(hold: Hold): Routine {
    if (this.#holds.size >= HOLDS_MAX) refuse({ code: 'PEER_BUSY', peer: 'the holder', what: 'early starts' })
    const at = keyOf(hold)
    const before = this.#holds.get(at)
    this.#holds.set(at, hold)
    const put = { kind: 'put', key: at, value: holdRecord.encode(hold) } as const
    const written = yield* attempt(waitFor((done) => this.#store.write([put], true, done)))
    if (!written.ok && before === undefined) this.#holds.delete(at)
    must(written)
  }

  /** Ends a hold that `all` has returned, unless `add` has renewed it since. A lost write only makes it end later. */
  release(hold: Hold): void {
    if (this.#holds.get(keyOf(hold)) !== hold) return
    this.#holds.delete(keyOf(hold))
    this.#store.write([{ kind: 'del', key: keyOf(hold) }], false, () => {})
  }
}
