/**
 * What a host with routers keeps on disk: all pages, and the networks as its plans need them. After a restart it makes the same plans
 * without any other peer, also while its copy of the mesh's log is behind.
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

/** A sync at once would fall into the pause of a move. Also the pause after a write that has failed. */
const SYNC_MS = 1_000

const positionShape = record({ generation: integer(0, 2 ** 52), index: integer(0, 2 ** 52) })
type Position = Of<typeof positionShape>
const positionRecord = codec('position of networks', positionShape)
// Bounded by its shape.
const networksRecord = codec('stored networks', networks, Infinity)
const [POSITION, NETWORKS, PAGES] = [
  key('cards', 'position'),
  key('cards', 'networks'),
  key('cards', 'page/'),
]

export class StoredCards {
  readonly #store: Store
  readonly #tasks: Tasks
  /** By key, without the position. Undefined: its write has failed. */
  readonly #written: Map<string, Uint8Array | undefined>
  #atStart: (Position & { readonly networks: MeshNetwork[] }) | undefined
  /** The end of the last batch. It is written again for the sync, which an empty batch does not get. */
  #last: Op = { kind: 'del', key: POSITION }
  #saveAgain = (): void => {}

  /** A damaged record is left out: other peers have the same. */
  constructor(store: Store, tasks: Tasks) {
    this.#store = store
    this.#tasks = tasks
    this.#written = new Map(store.recovered(key('cards')))
    const read = (at: string) => ok(this.#written.get(at) ?? new Uint8Array())
    if (this.#written.size === 0) return
    const [position, all] = [
      answerOf(positionRecord, read(POSITION)),
      answerOf(networksRecord, read(NETWORKS)),
    ]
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

  /** The stored networks, until the mesh's log is applied as far as it was when they were stored. */
  networksAhead({ generation, index }: Position): MeshNetwork[] | undefined {
    const stored = this.#atStart
    if (stored && (generation - stored.generation || index - stored.index) >= 0) this.#atStart = undefined
    return this.#atStart?.networks
  }

  /** Writes what differs. Without networks it deletes everything. */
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
