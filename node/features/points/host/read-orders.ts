/**
 * Keeps, for each VM of which this peer holds recovery points, the order in which its last drill has read its disks. An
 * early start downloads the chunks in that order. An order is only a hint, so it is written without a sync.
 */
import { codec } from '../../../../protocols/codec.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import { DISKS_MAX } from '../../../../protocols/limits.ts'
import { list, record } from '../../../../protocols/shape.ts'
import { key } from '../../../../storage/keyspace.ts'
import type { Store } from '../../../../storage/store.ts'
import { readOrder } from '../../images/store/incomplete-images.ts'
import type { Holdings } from './holdings.ts'

/** The record `reads/<vm>`, which lists chunks by the slot of their disk. */
const readsRecord = codec('reads', record({ disks: list(readOrder, DISKS_MAX) }))

export class ReadOrders {
  readonly #store: Store
  readonly #holdings: Holdings
  /** The encoded records, which take a third of the memory of their lists. */
  readonly #records: Map<VmId, Uint8Array>

  constructor(store: Store, holdings: Holdings) {
    this.#store = store
    this.#holdings = holdings
    const prefix = key('reads')
    this.#records = new Map(store.recovered(prefix).map(([at, value]) => [at.slice(prefix.length), value]))
  }

  put(vm: VmId, disks: number[][]): void {
    if (this.#holdings.of(vm).length === 0) return
    const value = readsRecord.encode({ disks })
    this.#records.set(vm, value)
    this.#store.write([{ kind: 'put', key: key('reads', vm), value }], false, () => {})
  }

  /** Returns the order for an image that is a disk in a recovery point, or an empty list. */
  of(image: ImageId): readonly number[] {
    for (const [vm, value] of this.#records)
      for (const { point } of this.#holdings.of(vm)) {
        const slot = point.disks.findIndex((disk) => disk.image === image)
        if (slot !== -1) return readsRecord.decode(value).disks[slot] ?? []
      }
    return []
  }

  /** Deletes the orders of VMs of which this peer holds no recovery point any more. */
  forgetUnheld(): void {
    for (const vm of this.#records.keys()) {
      if (this.#holdings.of(vm).length > 0) continue
      this.#records.delete(vm)
      this.#store.write([{ kind: 'del', key: key('reads', vm) }], false, () => {})
    }
  }
}
