/**
 * Remembers the kept copies from which this host has salvaged volumes (host-volumes.ts). A mark outlasts the copy's
 * recovery point, which ends while the copy's storage is not mounted and is then made again under the same id.
 */
import type { VmId } from '../../../protocols/ids.ts'
import type { Point } from '../../../protocols/points.ts'
import { key } from '../../../storage/keyspace.ts'
import type { Op, Store } from '../../../storage/store.ts'
import { type Routine, waitFor } from '../../base/routine.ts'

export class SalvageMarks {
  readonly #store: Store
  readonly #keys: Set<string>

  constructor(store: Store) {
    this.#store = store
    this.#keys = new Set(store.recovered(key('salvaged')).map(([at]) => at))
  }

  has({ id, vm }: Point): boolean {
    return this.#keys.has(key('salvaged', vm, id))
  }

  /** Marks the point of a kept copy, and drops the marks of deleted VMs. */
  *add({ id, vm }: Point, isDeleted: (vm: VmId) => boolean): Routine {
    const added = key('salvaged', vm, id)
    const ended = [...this.#keys].filter((at) => isDeleted(at.split('/')[1] ?? ''))
    const ops = ended.map((at): Op => ({ kind: 'del', key: at }))
    yield* waitFor((done) =>
      this.#store.write([...ops, { kind: 'put', key: added, value: Uint8Array.of(1) }], true, done),
    )
    for (const at of ended) this.#keys.delete(at)
    this.#keys.add(added)
  }
}
