/** The order in which a download fetches the chunks of an image on which a guest already runs. */
import test from 'ava'
import type { Reader } from '../../../migration/swarm/download-requests.ts'
import { holds, type Image, imageOf, range, reportOf, Stage } from './support.ts'

const CHUNK = 64 * 1024
const LINK = { uplinkMbit: 20, wanMs: { min: 40, max: 40 } }
const image = imageOf(range(0, 600))

function reading(fetched: Image, recorded: number[] = [], stage = new Stage(1, LINK)) {
  const source = stage.peer('a', 'one', [{ image: fetched }], undefined, undefined, { blocks: true })
  const peer = stage.peer('b', 'two', [], undefined, undefined, { blocks: true })
  const stored: number[] = []
  const reader: Reader = { missed: new Set(), recorded, onStored: (index) => stored.push(index) }
  /** Returns the time that a guest waits for a chunk. */
  const miss = (index: number): number => {
    const begunMs = stage.world.nowMs
    peer.swarm.hurry(fetched.manifest.image, [index])
    while (!stored.includes(index) && stage.world.nowMs < begunMs + 5_000)
      stage.world.run(stage.world.nowMs + 5)
    return stage.world.nowMs - begunMs
  }
  return { stage, source, peer, stored, miss, join: () => stage.fetch(peer, fetched, [source], { reader }) }
}

test('a missed chunk arrives within two round trips, and the chunks around it follow', (t) => {
  const { join, miss, peer, stage, stored } = reading(image)
  const fetched = join()
  stage.world.run(2_000)
  miss(300)
  for (const index of [500, 400, 200]) t.true(miss(index) < 200, `${index}`)
  stage.world.run(stage.world.nowMs + 1_500)
  for (const index of [500, 400, 200])
    t.deepEqual(
      range(index - 3, index + 7).filter((each) => !stored.includes(each)),
      [],
    )
  stage.world.run(60_000)
  t.is(reportOf(t, fetched).duplicateBytes, 0)
  t.true(holds(peer, image))
})

test('the link stays full while a guest misses chunks that take longer than a round trip', (t) => {
  const { join, miss, stage, stored } = reading(image, [], new Stage(1, { ...LINK, uplinkMbit: 5 }))
  join()
  for (let at = 0; stage.world.nowMs < 20_000; at += 7) {
    miss(at % 600)
    stage.world.run(stage.world.nowMs + 300)
  }
  const share = (stored.length * CHUNK * 8) / (5_000 * stage.world.nowMs)
  t.true(share > 0.85, `${share}`)
})

test('a recorded order comes first, at the speed of the link, whatever it names', (t) => {
  const recorded = range(0, 100).map((n) => (n * 211) % 600)
  const { join, stage, stored } = reading(image, [...recorded, 5_000_000, recorded[0] ?? 0])
  const fetched = join()
  stage.world.run(4_000)
  t.deepEqual(stored.slice(0, 100), recorded)
  stage.world.run(60_000)
  t.is(reportOf(t, fetched).dedupBytes, 600 * CHUNK)
})

test('a miss of a repeated chunk is fetched, and progress counts it once', (t) => {
  const repeated = imageOf([...range(0, 300), 299])
  const { join, miss, stage } = reading(repeated)
  const fetched = join()
  stage.world.run(1_000)
  t.true(miss(300) < 500)
  stage.world.run(60_000)
  t.is(reportOf(t, fetched).dedupBytes, 300 * CHUNK)
  t.is(fetched.progress.at(-1)?.doneBytes, 301 * CHUNK)
})

test('a guest takes over the order of a download that has begun without it', (t) => {
  const { join, miss, peer, source, stage } = reading(image)
  const pulled = stage.fetch(peer, image, [source])
  stage.world.run(2_000)
  const fetched = join()
  stage.world.run(4_000)
  const lacking = range(0, 600).filter(
    (index) => !peer.chunks.held().has([...image.frames.keys()][index] ?? ''),
  )
  t.true(miss(lacking.at(-1) ?? 0) < 500)
  stage.world.run(60_000)
  t.deepEqual(reportOf(t, fetched), reportOf(t, pulled))
  t.true(holds(peer, image))
})

test('the download of an image that nobody reads gives way to one that a guest reads', (t) => {
  const { join, miss, peer, stage } = reading(image)
  const other = imageOf(range(1_000, 1_600))
  const holder = stage.peer('c', 'one', [{ image: other }])
  stage.fetch(peer, other, [holder], { reader: { missed: new Set(), recorded: [], onStored() {} } })
  join()
  stage.world.run(2_000)
  for (const index of [300, 250, 350]) miss(index)
  for (const index of [500, 400, 200]) t.true(miss(index) < 250, `${index}`)
})
