/**
 * Stores on disk what a host's router plans need: all pages of NICs, and the networks. After a restart the host makes
 * the same plans without any other peer, even while its copy of the mesh's log is behind.
 */
import { cardsPage } from '../../../../protocols/cards/messages.ts'
import { answerOf, codec } from '../../../../protocols/codec.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { integer, type Of, record } from '../../../../protocols/shape.ts'
import { key } from '../../../../storage/keyspace.ts'
import type { Op, Store } from '../../../../storage/store.ts'
import type { Tasks } from '../../../base/tasks.ts'
import { type MeshNetwork, networks } from '../../../state/networks.ts'
import { keyOf, type Pages } from './pages.ts'

/**
 * The delay before a write of the stored NICs and networks is synced, because an immediate sync would fall into the
 * downtime of a moving guest. It is also the pause after a failed write.
 */
const SYNC_MS = 1_000

const positionShape = record({ generation: integer(0, 2 ** 52), index: integer(0, 2 ** 52) })
type Position = Of<typeof positionShape>
const positionRecord = codec('position of networks', positionShape)
// The codec needs no size limit, because the shape bounds the record.
const networksRecord = codec('stored networks', networks, Infinity)
const POSITION = key('cards', 'position')
const NETWORKS = key('cards', 'networks')
const PAGES = key('cards', 'page/')

export class StoredCards {
  readonly #store: Store
  readonly #tasks: Tasks
  /**
   * The last written value for each key of the store, except the key of the mesh log's position. The value is
   * `undefined` if its write has failed.
   */
  readonly #written: Map<string, Uint8Array | undefined>
  #atStart: (Position & { readonly networks: MeshNetwork[] }) | undefined
  /**
   * The last operation of the last batch. It is written again to cause the sync, because the store does not sync an
   * empty batch.
   */
  #last: Op = { kind: 'del', key: POSITION }
  #saveAgain = (): void => {}

  /** Loads the stored records. A damaged record is ignored, because other peers have the same data. */
  constructor(store: Store, tasks: Tasks) {
    this.#store = store
    this.#tasks = tasks
    this.#written = new Map(store.recovered(key('cards')))
    const read = (at: string) => ok(this.#written.get(at) ?? new Uint8Array())
    if (this.#written.size === 0) return
    const position = answerOf(positionRecord, read(POSITION))
    const all = answerOf(networksRecord, read(NETWORKS))
    if (position.ok && all.ok) this.#atStart = { ...position.value, networks: Object.values(all.value) }
    this.#written.delete(POSITION)
  }

  pages(): Pages {
    return new Map(
      this.#store.recovered(PAGES).flatMap(([, frame]) => {
        const page = answerOf(cardsPage, ok(frame))
        return page.ok ? [[keyOf(page.value), { ...page.value, frame }]] : []
      }),
    )
  }

  /**
   * Returns the stored networks while they are newer than the applied part of the mesh's log, and `undefined` from then
   * on.
   */
  networksAhead({ generation, index }: Position): MeshNetwork[] | undefined {
    const stored = this.#atStart
    if (stored && (generation - stored.generation || index - stored.index) >= 0) this.#atStart = undefined
    return this.#atStart?.networks
  }

  /** Writes the records of networks and NICs that have changed. Without networks it deletes all of those records. */
  save(position: Position, all: readonly MeshNetwork[], pages: Pages): void {
    this.#saveAgain = () => this.save(position, all, pages)
    const wanted = new Map<string, Uint8Array>()
    if (all.length > 0) {
      const bare = all.map((each) => [each.id, { ...each, blocks: {}, returned: {}, reported: {} }] as const)
      wanted.set(NETWORKS, networksRecord.encode(Object.fromEntries(bare)))
      for (const [at, { frame }] of pages) wanted.set(PAGES + at, frame)
    }
    const ops: Op[] = []
    for (const at of this.#written.keys()) if (!wanted.has(at)) ops.push({ kind: 'del', key: at })
    for (const [at, value] of wanted)
      if (!isSame(value, this.#written.get(at))) ops.push({ kind: 'put', key: at, value })
    if (ops.length === 0) return
    const keys = ops.flatMap((op) => ('key' in op ? [op.key] : []))
    for (const at of keys) {
      if (wanted.has(at)) this.#written.set(at, wanted.get(at))
      else this.#written.delete(at)
    }
    const value = positionRecord.encode(this.#atStart ?? position)
    this.#last = all.length > 0 ? { kind: 'put', key: POSITION, value } : { kind: 'del', key: POSITION }
    this.#store.write([...ops, this.#last], false, (outcome) => {
      if (outcome.ok)
        return this.#tasks.soon('sync', SYNC_MS, () => this.#store.write([this.#last], true, () => {}))
      for (const at of keys) this.#written.set(at, undefined)
      this.#tasks.soon('save', SYNC_MS, () => this.#saveAgain())
    })
  }
}

const isSame = (a: Uint8Array, b: Uint8Array | undefined): boolean =>
  a === b || (b !== undefined && Buffer.compare(a, b) === 0)
