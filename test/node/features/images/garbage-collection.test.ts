import test from 'ava'
import { GarbageCollection } from '../../../../node/features/images/store/garbage-collection.ts'
import { type Done, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { nothingOutside } from '../../../../simulator/no-gateway.ts'
import { World } from '../../../../simulator/world.ts'
import type {
  ChunkStore,
  Collected,
  Collection,
  ManifestStore,
} from '../../../../storage/images/chunk-store.ts'

const TERMS = { liveMax: 1, bytesPerSecondMax: 1 }
const COLLECTED = { chunks: 0, bytes: 0 }

/** A store whose collections end when the test calls `done`. */
function slowStore() {
  const running: { collection: Collection; done: Done<Collected> }[] = []
  const chunks: Pick<ChunkStore, 'collect'> = {
    collect: (collection, done) => void running.push({ collection, done }),
  }
  const manifests = { list: () => [] } as unknown as ManifestStore
  const garbage = new GarbageCollection({ chunks, manifests, gateway: nothingOutside(new World(1)) })
  return { running, garbage }
}

test('collections run one after the other, in the order of their calls', (t) => {
  const { running, garbage } = slowStore()
  const ended: number[] = []
  for (const n of [1, 2, 3]) garbage.collect(TERMS, () => ended.push(n))
  for (const n of [1, 2, 3]) {
    t.is(running.length, n)
    running.at(-1)?.done(ok(COLLECTED))
    t.is(ended.at(-1), n)
  }
})

test('a collection that yields is cancelled when another one waits, not before', (t) => {
  const { running, garbage } = slowStore()
  const outcomes: Outcome<Collected>[] = []
  garbage.collect({ ...TERMS, yields: true }, (outcome) => outcomes.push(outcome))
  t.false(running[0]?.collection.isCancelled?.())
  garbage.collect(TERMS, (outcome) => outcomes.push(outcome))
  t.true(running[0]?.collection.isCancelled?.())
  running[0]?.done(ok(COLLECTED))
  t.is(running.length, 2)
  garbage.collect(TERMS, (outcome) => outcomes.push(outcome))
  t.false(running[1]?.collection.isCancelled?.(), 'a collection that does not yield is not cancelled')
})

test('a callback can start the next collection', (t) => {
  const { running, garbage } = slowStore()
  let again = 0
  garbage.collect(TERMS, () => garbage.collect(TERMS, () => again++))
  running[0]?.done(ok(COLLECTED))
  t.is(running.length, 2)
  running[1]?.done(ok(COLLECTED))
  t.is(again, 1)
})
