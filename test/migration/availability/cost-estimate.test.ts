/**
 * Compares the estimate for a download with its traffic, on the simulator's network. `GODWIT_LONG=1` runs a thousand
 * cases and prints their errors.
 */
import test from 'ava'
import { type CostEstimate, estimateCost } from '../../../migration/availability/cost-estimate.ts'
import type { Candidate } from '../../../migration/availability/survey.ts'
import { chunkCount } from '../../../storage/images/manifest.ts'
import { fc, testProp } from '../../properties.ts'
import {
  COMPRESSIBLE,
  holds,
  type Image,
  imageOf,
  imageOfBlocks,
  type Peer,
  range,
  reportOf,
  Stage,
} from '../swarm/support.ts'

const CHUNK = 32 * 1024
/** The greatest error, as a part of the traffic; and what may be added for an image of a few hundred small chunks. */
const WITHIN = 0.05
const LONG = process.env['GODWIT_LONG'] === '1'

const holding = fc.record({
  /** 0: at the downloader's site. */
  site: fc.integer({ min: 0, max: 3 }),
  /** The chunks that it holds: between these parts of the image, one in `every`. */
  from: fc.double({ min: 0, max: 0.8, noNaN: true }),
  to: fc.double({ min: 0.2, max: 1, noNaN: true }),
  every: fc.integer({ min: 1, max: 3 }),
  manifest: fc.boolean(),
})
type Holding = typeof holding extends fc.Arbitrary<infer T> ? T : never

const setting = fc.record({
  seed: fc.integer({ min: 1, max: 2 ** 30 }),
  chunks: fc.integer({ min: 120, max: 320 }),
  zeros: fc.integer({ min: 3, max: 40 }),
  own: fc.double({ min: 0, max: 0.7, noNaN: true }),
  availability: fc.array(holding, { minLength: 0, maxLength: 5 }),
  /** Peers of other sites with the whole image. */
  seeds: fc.integer({ min: 1, max: 2 }),
})

const indexesOf = ({ from, to, every }: Holding, chunks: number): number[] =>
  range(Math.floor(Math.min(from, to) * chunks), Math.ceil(Math.max(from, to) * chunks)).filter(
    (index) => index % every === 0,
  )

function planOf(
  stage: Stage,
  peer: Peer,
  image: Image,
  candidates: readonly Peer[],
  isForMove = false,
): CostEstimate {
  const plans: CostEstimate[] = []
  estimateCost(
    {
      transport: peer.sim.transport,
      chunks: peer.chunks,
      manifests: peer.manifests,
      ...(peer.blocks !== undefined && { blocks: peer.blocks }),
      clock: peer.sim.life.clock,
      dice: stage.world.random('plan'),
      isForMove,
    },
    image.manifest,
    candidates.map(({ id, sim }): Candidate => ({
      peer: id,
      site: sim.site,
      isSameSite: sim.site === peer.sim.site,
    })),
    (outcome) => {
      if (!outcome.ok) throw new Error(JSON.stringify(outcome.failure))
      plans.push(outcome.value)
    },
  )
  stage.world.run(stage.world.nowMs + 5_000)
  const [plan] = plans
  if (plan === undefined) throw new Error('there is no plan')
  return plan
}

const errors: number[] = []

testProp.serial(
  'the traffic is estimated within 5 %, from this site and from others',
  [setting],
  (t, { seed, chunks, zeros, own, availability, seeds }) => {
    const image = imageOf(
      range(0, chunks).map((n) => (n % zeros === 0 ? undefined : COMPRESSIBLE + n)),
      CHUNK,
    )
    const stage = new Stage(seed, { uplinkMbit: 50, lanMbit: 1_000 })
    const sources = [
      ...range(0, seeds).map((n) => stage.peer(`seed-${n}`, `site-${n + 1}`, [{ image }])),
      ...availability.map((each, n) =>
        stage.peer(`part-${n}`, `site-${each.site}`, [
          { image, indexes: indexesOf(each, chunks), manifest: each.manifest },
        ]),
      ),
    ]
    const peer = stage.peer('peer', 'site-0', [{ image, indexes: range(0, Math.floor(own * chunks)) }])
    stage.world.run(500)
    const plan = planOf(stage, peer, image, sources)
    t.is(plan.nowhere, 0)
    const fetched = stage.fetch(peer, image, sources)
    stage.world.run(stage.world.nowMs + 120_000)
    const report = reportOf(t, fetched)
    t.true(holds(peer, image))
    t.is(plan.contentBytes, report.dedupBytes)
    const error = (plan.wireBytes - report.wireBytes) / Math.max(1, report.wireBytes)
    errors.push(error)
    const text = `predicted ${plan.wireBytes}, crossed ${report.wireBytes}`
    t.true(Math.abs(error) <= WITHIN, text)
    for (const near of [true, false]) {
      const predicted = plan.links
        .filter((link) => link.near === near)
        .reduce((sum, { wireBytes }) => sum + wireBytes, 0)
      const crossed = report.links
        .filter((link) => link.isSameSite === near)
        .reduce((sum, { wireBytes }) => sum + wireBytes, 0)
      t.true(
        Math.abs(predicted - crossed) <= WITHIN * report.wireBytes,
        `${near ? 'near' : 'far'}: predicted ${predicted}, crossed ${crossed} of ${report.wireBytes}`,
      )
    }
  },
  { numRuns: LONG ? 1_000 : 25, endOnFailure: true },
)

test.after.always((t) => {
  const sorted = errors.map(Math.abs).toSorted((a, b) => a - b)
  const at = (share: number): string =>
    `${((sorted[Math.min(sorted.length - 1, Math.floor(share * sorted.length))] ?? 0) * 100).toFixed(2)} %`
  t.log(`${sorted.length} cases: median ${at(0.5)}, p99 ${at(0.99)}, most ${at(1)} off`)
})

const BLOCKS = { blocks: true }
/** The messages of a transfer by blocks: for images so small, more than 5 % of it. */
const MESSAGES_BYTES = 1_500
const blocked = (stage: Stage, name: string, site: string, images: Parameters<Stage['peer']>[2]): Peer =>
  stage.peer(
    name,
    site,
    images,
    (store) => store,
    () => [],
    BLOCKS,
  )

testProp(
  'the traffic of a transfer by blocks is estimated',
  [
    fc.array(fc.record({ from: fc.nat(1_500), length: fc.integer({ min: 100, max: 500 }) }), {
      minLength: 2,
      maxLength: 6,
    }),
    fc.array(fc.nat(2_000), { minLength: 50, maxLength: 200 }),
    fc.nat(1_000),
  ],
  (t, runs, fresh, seed) => {
    const held = imageOfBlocks(range(0, 2_000))
    const blocks = runs.flatMap(({ from, length }) => range(from, from + length))
    fresh.forEach((at, n) => blocks.splice(at % (blocks.length + 1), 0, 9_000 + n))
    const target = imageOfBlocks(blocks)
    const stage = new Stage(seed, { uplinkMbit: 20 })
    const source = blocked(stage, 'a', 'one', [{ image: target }, { image: held }])
    // The peer has the manifest, as after `image pull --dry-run`.
    const peer = blocked(stage, 'b', 'two', [{ image: held }, { image: target, indexes: [] }])
    stage.world.run(500)
    const plan = planOf(stage, peer, target, [source])
    const fetched = stage.fetch(peer, target, [source])
    stage.world.run(stage.world.nowMs + 60_000)
    const report = reportOf(t, fetched)
    t.true(plan.blockChunks > 0)
    const text = `predicted ${plan.wireBytes}, crossed ${report.wireBytes}; whole ${plan.frameBytes}`
    t.true(Math.abs(plan.wireBytes - report.wireBytes) <= WITHIN * report.wireBytes + MESSAGES_BYTES, text)
  },
  { numRuns: LONG ? 100 : 4 },
)

test('the estimate for a move compares a sample, wherever on the disk the new blocks are', (t) => {
  const block = 4_096
  const chunks = 1_000
  const held = imageOfBlocks(range(0, 4 * chunks), 4 * block)
  // Each chunk has one new block, and those of the last third have three.
  const isNew = (n: number): boolean => n % 4 === 0 || (n % 4 !== 3 && n > (8 * chunks) / 3)
  const target = imageOfBlocks(
    range(0, 4 * chunks).map((n) => (isNew(n) ? 9_000 + n : n)),
    4 * block,
  )
  const stage = new Stage(1, { uplinkMbit: 20 })
  const source = blocked(stage, 'a', 'one', [{ image: target }, { image: held }])
  const peer = blocked(stage, 'b', 'two', [{ image: held }, { image: target, indexes: [] }])
  stage.world.run(500)
  const plan = planOf(stage, peer, target, [source], true)
  t.like(plan, { blockChunks: chunks, guessedChunks: chunks - 128, atMostChunks: 0 })
  const fetched = stage.fetch(peer, target, [source], { purpose: 'moves' })
  stage.world.run(stage.world.nowMs + 60_000)
  const { wireBytes } = reportOf(t, fetched)
  t.true(Math.abs(plan.wireBytes / wireBytes - 1) < 0.1, `predicted ${plan.wireBytes}, crossed ${wireBytes}`)
})

test('without an answer about blocks, chunks count as whole, and their number is reported', (t) => {
  const held = imageOfBlocks(range(0, 200))
  const target = imageOfBlocks(range(3, 200))
  const stage = new Stage(1)
  const source = stage.peer('a', 'one', [{ image: target }])
  const peer = blocked(stage, 'b', 'two', [{ image: held }, { image: target, indexes: [] }])
  stage.world.run(500)
  const plan = planOf(stage, peer, target, [source])
  t.like(plan, { blockChunks: 0, atMostChunks: plan.chunks })
  t.true(plan.wireBytes > plan.frameBytes)
})

test('an image that is held costs nothing, and chunks without a holder are reported', (t) => {
  const image = imageOf(range(0, 40), CHUNK)
  const stage = new Stage(1)
  const whole = stage.peer('whole', 'here', [{ image }])
  const empty = stage.peer('empty', 'here')
  stage.world.run(500)
  const none = planOf(stage, whole, image, [empty])
  t.like(none, { chunks: 0, wireBytes: 0, nowhere: 0 })
  const nobody = planOf(stage, empty, image, [])
  t.like(nobody, { chunks: chunkCount(image.manifest), wireBytes: 0, nowhere: 40 })
  const all = planOf(stage, empty, image, [whole])
  t.like(all, { nowhere: 0, silent: [], unable: [] })
})

test('peers that do not answer are named', (t) => {
  const image = imageOf(range(0, 40), CHUNK)
  const stage = new Stage(1)
  const dead = stage.peer('dead', 'far', [{ image }])
  const peer = stage.peer('peer', 'here')
  stage.world.run(500)
  stage.network.crash(dead.id, 'power')
  t.deepEqual(planOf(stage, peer, image, [dead]).silent, ['dead'])
})
