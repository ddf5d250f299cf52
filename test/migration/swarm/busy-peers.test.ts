/** The bytes of a download by blocks depend neither on the load of its ends nor on chance, and a dead source is still noticed. */
import test from 'ava'
import { BLOCK_ANSWER_MS, NO_SOURCE_MS, SOURCE_SILENT_MS } from '../../../protocols/limits.ts'
import type { Done } from '../../../protocols/outcome.ts'
import type { BlockWork } from '../../../storage/images/block-work.ts'
import { holds, type Image, imageOfBlocks, range, reportOf, type Speaks, Stage } from './support.ts'
import { long, longUnless } from '../../tier.ts'

const BLOCK = 4_096
const imageOf = (blocks: readonly number[]): Image => imageOfBlocks(blocks, 4 * BLOCK)
/** 96 chunks. */
const BASE = range(0, 384)
const base = imageOf(BASE)
/** A guest has written one block in each of 16 chunks. */
const written = imageOf(BASE.map((n) => (n % 24 === 7 ? 10_000 + n : n)))
/** No chunk is in its place any more. */
const rebuilt = imageOf([...range(5_000, 5_016), ...BASE].slice(3))
const MINUTES_10 = 600_000

type Ends = { readonly source?: Speaks; readonly peer?: Speaks }

function start(target: Image, ends: (stage: Stage) => Ends = () => ({}), seed = 1, more = {}) {
  const stage = new Stage(seed, { uplinkMbit: 20 })
  const speaks = ends(stage)
  const add = (id: string, images: Image[], how?: Speaks) => {
    const held = images.map((image) => ({ image }))
    return stage.peer(id, `site ${id}`, held, undefined, undefined, { blocks: true, ...how })
  }
  const source = add('a', [target, base], speaks.source)
  const peer = add('b', [base], speaks.peer)
  return { stage, add, source, peer, fetched: stage.fetch(peer, target, [source], more) }
}

/** Each call of this method takes that much longer. */
const slow =
  ({ world }: Stage, method: 'encodeDelta' | 'seal', ms: number): Speaks['wrapWork'] =>
  (work): BlockWork => {
    const late =
      <T>(name: string, done: Done<T>): Done<T> =>
      (outcome) =>
        name === method ? void world.after(ms, () => done(outcome)) : done(outcome)
    return {
      unpack: (chunk, done) => work.unpack(chunk, done),
      fingerprints: (chunk, done) => work.fingerprints(chunk, done),
      seal: (id, content, done) => work.seal(id, content, late('seal', done)),
      encodeDelta: (input, done) => work.encodeDelta(input, late('encodeDelta', done)),
      decodeDelta: (bytes, dictionary) => work.decodeDelta(bytes, dictionary),
    }
  }

const LOADS: [what: string, target: Image, ends: (stage: Stage) => Ends][] = [
  [
    'the source works for 45 s on each batch',
    rebuilt,
    (on) => ({ source: { wrapWork: slow(on, 'encodeDelta', 45_000) } }),
  ],
  [
    'the downloader works for 25 s on each chunk',
    written,
    (on) => ({ peer: { wrapWork: slow(on, 'seal', 25_000) } }),
  ],
  ['the source has its list after 9 s', rebuilt, () => ({ source: { unlisted: [rebuilt], listsMs: 9_000 } })],
  ['the downloader has its list after 9 s', rebuilt, () => ({ peer: { unlisted: [base], listsMs: 9_000 } })],
]
for (const [what, target, ends] of LOADS)
  longUnless(what === LOADS[0]?.[0])(`a download costs the same when ${what}`, (t) => {
    const [idle = 0, busy = 0] = [undefined, ends].map((each) => {
      const { stage, fetched } = start(target, each)
      stage.world.run(MINUTES_10)
      t.is(stage.network.counts.blames, 0)
      return reportOf(t, fetched).wireBytes
    })
    t.true(busy < 1.03 * idle, `${busy} bytes, and ${idle} without load`)
  })

test('without a sketch from the source, the earlier version of a disk is a base although the first chunks are all new', (t) => {
  const old = range(30_000, 31_000)
  // One chunk has a new block, and 201 are new.
  const next = imageOf([...old.with(7, 10_000), ...range(20_000, 20_804)])
  // More than are opened whatever the sketch says.
  const held = [old, ...range(0, 4).map((n) => [n])].map((blocks) => ({ image: imageOf(blocks) }))
  const stage = new Stage(1, { uplinkMbit: 20 })
  const source = stage.peer('a', 'one', [{ image: next }], undefined, undefined, {
    blocks: true,
    unlisted: [next],
  })
  const peer = stage.peer('b', 'two', held, undefined, undefined, { blocks: true })
  const fetched = stage.fetch(peer, next, [source])
  stage.world.run(30_000)
  t.is(reportOf(t, fetched).matchedBytes, 3 * BLOCK)
})

long('chunks that are nearly all new do not end the search for blocks in the others', (t) => {
  const grown = imageOf([...BASE.slice(0, 352), ...range(20_000, 21_203), ...BASE.slice(352)])
  const { stage, fetched } = start(grown)
  stage.world.run(30_000)
  t.is(reportOf(t, fetched).matchedBytes, 32 * BLOCK)
})

test('a download for a guest that is off does not wait for lists', (t) => {
  const late = (): Ends => ({ source: { unlisted: [written], listsMs: 9_000 } })
  const { stage, fetched } = start(written, late, 1, { isUrgent: true })
  stage.world.run(2_000)
  t.is(reportOf(t, fetched).matchedBytes, 16 * 3 * BLOCK)
})

test('a source whose work hangs sends whole chunks', (t) => {
  const hanging = (on: Stage): Ends => ({ source: { wrapWork: slow(on, 'encodeDelta', MINUTES_10) } })
  const { stage, fetched, peer } = start(written, hanging)
  stage.world.run(BLOCK_ANSWER_MS + 3_000)
  t.is(reportOf(t, fetched).matchedBytes, 0)
  t.true(holds(peer, written))
})

const working = (on: Stage): Ends => ({ source: { wrapWork: slow(on, 'encodeDelta', 30_000) } })

test('when a source dies at its work, another one sends the blocks', (t) => {
  const { add, stage, fetched, peer } = start(written, working)
  stage.world.run(5_000)
  stage.network.crash('a', 'power')
  stage.fetch(peer, written, [add('c', [written, base])])
  stage.world.run(5_000 + SOURCE_SILENT_MS + 2_000)
  t.is(reportOf(t, fetched).matchedBytes, 16 * 3 * BLOCK)
})

test('when the only source dies at its work, the download fails in time', (t) => {
  const { stage, fetched } = start(written, working)
  stage.world.run(5_000)
  stage.network.crash('a', 'power')
  stage.world.run(5_000 + NO_SOURCE_MS + 1_000)
  t.like(fetched.outcome, { failure: { code: 'NO_SOURCE' } })
})

test('a source that was silent for 12 s goes on with blocks', (t) => {
  const { stage, fetched } = start(written, (on) => ({
    source: { wrapWork: slow(on, 'encodeDelta', 3_000) },
  }))
  stage.world.run(1_000)
  stage.network.cut('a', 'b')
  stage.world.run(13_000)
  stage.network.heal()
  stage.world.run(60_000)
  t.is(reportOf(t, fetched).matchedBytes, 16 * 3 * BLOCK)
})

long('twenty downloaders of a busy source all get blocks', (t) => {
  const { add, stage, source } = start(written, (on) => ({
    source: { wrapWork: slow(on, 'encodeDelta', 3_000) },
  }))
  const all = range(0, 19).map((n) =>
    stage.fetch(add(`p${n}`, [base]), written, [source], { exclusive: true }),
  )
  stage.world.run(MINUTES_10)
  for (const fetched of all) t.is(reportOf(t, fetched).matchedBytes, 16 * 3 * BLOCK)
})
