/**
 * Keeps what protocols/clones.ts needs across restarts: the ids of this peer's latest starts, and the clones of other
 * peers that it has proved. Nothing waits for these writes. If one is lost, a clone only has to be proved again.
 */
import type { Dice } from '../../../protocols/clock.ts'
import { clonedPeers, type Lineage, startId, STARTS_MAX } from '../../../protocols/clones.ts'
import { codec } from '../../../protocols/codec.ts'
import { list, record } from '../../../protocols/shape.ts'
import { key } from '../../../storage/keyspace.ts'
import type { Op, Store } from '../../../storage/store.ts'

const STARTS = codec('starts', record({ starts: list(startId, STARTS_MAX) }))
const CLONES = codec('clones', record({ cloned: clonedPeers }), 128 * 1024)

/** Records a new start of this peer. */
export function beginLineage(store: Store, dice: Dice): Lineage {
  const read = (space: 'clones' | 'starts'): Uint8Array[] =>
    store.recovered(key(space)).map(([, value]) => value)
  const put = (space: 'clones' | 'starts', value: Uint8Array): void =>
    store.write([{ kind: 'put', key: key(space), value }], true, () => {})
  const id = Math.floor(dice() * 2 ** 32).toString(16)
  const starts = [id, ...read('starts').flatMap((value) => STARTS.decode(value).starts)].slice(0, STARTS_MAX)
  put('starts', STARTS.encode({ starts }))
  return {
    starts,
    cloned: read('clones').flatMap((value) => CLONES.decode(value).cloned),
    save: (cloned) => put('clones', CLONES.encode({ cloned })),
  }
}

/**
 * Forgets this peer's starts, so that other peers no longer take it for a refused clone. An operator asks for that with
 * `peer replace`, or by joining again.
 */
export const forgetStartsOp: Op = { kind: 'del', key: key('starts') }
