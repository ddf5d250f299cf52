/** Limits on requests that only ask what blocks would cost. */
import test from 'ava'
import {
  BATCH_BYTES_MAX,
  COST_BYTES_AT_ONCE,
  COST_BYTES_PER_SECOND,
  COST_CHANNELS_MAX,
  COST_MS,
} from '../../../protocols/limits.ts'
import {
  costAnswer,
  type CostAnswer,
  costAsk,
  type CostAsk,
  PROTOCOL,
} from '../../../protocols/swarm/cost-messages.ts'
import type { Channel } from '../../../protocols/transport.ts'
import { long } from '../../tier.ts'
import { imageOfBlocks, type Peer, range, Stage } from './support.ts'

const MIB = 1024 ** 2
/** Sixteen chunks of 1 MiB, with one block in each that is not zeros. */
const image = imageOfBlocks(
  range(0, 16 * 256).map((at) => (at % 256 === 0 ? at + 1 : undefined)),
  MIB,
)

function stageOf(): { stage: Stage; source: Peer; peer: Peer } {
  const stage = new Stage(1)
  const peerOf = (name: string, images: Parameters<Stage['peer']>[2]): Peer =>
    stage.peer(
      name,
      name,
      images,
      (store) => store,
      () => [],
      { blocks: true },
    )
  const source = peerOf('source', [{ image }])
  const peer = peerOf('peer', [])
  stage.world.run(500)
  return { stage, source, peer }
}

type Asking = {
  readonly answers: readonly CostAnswer[]
  readonly closed: () => boolean
  ask(asked: CostAsk): CostAnswer | undefined
}

function open(stage: Stage, peer: Peer, source: Peer): Asking {
  const answers: CostAnswer[] = []
  const channels: Channel[] = []
  let closed = false
  peer.sim.transport.open(source.id, PROTOCOL, (opened) => {
    if (!opened.ok) throw new Error(JSON.stringify(opened.failure))
    channels.push(opened.value)
    opened.value.onFrame((frame) => answers.push(costAnswer.decode(frame)))
    opened.value.onClose(() => (closed = true))
  })
  stage.world.run(stage.world.nowMs + 200)
  const ask = (asked: CostAsk): CostAnswer | undefined => {
    channels[0]?.send(costAsk.encode(asked))
    stage.world.run(stage.world.nowMs + 200)
    return answers.at(-1)
  }
  return { answers, closed: () => closed, ask }
}

const OF: CostAsk = { kind: 'of', image: image.manifest.image }
/** One block of each chunk: little to press, but as much to unpack as a batch may be. */
const BLOCKS: CostAsk = {
  kind: 'blocks-of',
  batch: 0,
  indexes: range(0, 16),
  lacking: Uint8Array.from({ length: 16 * 32 }, (_, at) => (at % 32 === 0 ? 1 : 0)),
  dictionary: new Uint8Array(0),
  level: 1,
}

long('a peer that asks for too many compressed blocks gets none for a while, on any channel', (t) => {
  const { stage, source, peer } = stageOf()
  const told: (string | undefined)[] = []
  let asking = open(stage, peer, source)
  for (let asked = 0; asked < COST_BYTES_AT_ONCE / BATCH_BYTES_MAX + 8; asked++) {
    if (asked % 16 === 0) {
      asking = open(stage, peer, source)
      asking.ask(OF)
    }
    told.push(asking.ask(BLOCKS)?.kind)
  }
  const sizes = told.filter((kind) => kind === 'size').length
  const givenBack = (COST_BYTES_PER_SECOND * (stage.world.nowMs / 1_000)) / BATCH_BYTES_MAX
  t.true(sizes >= COST_BYTES_AT_ONCE / BATCH_BYTES_MAX)
  t.true(sizes <= COST_BYTES_AT_ONCE / BATCH_BYTES_MAX + givenBack, `${sizes}`)
  t.is(told.at(-1), 'plain')
})

test('sends one sample for each channel, and closes the channel after a while', (t) => {
  const { stage, source, peer } = stageOf()
  const asking = open(stage, peer, source)
  t.like(asking.ask({ kind: 'sample-of', bytes: 100_000 }), { kind: 'sample', left: 0 })
  t.false(asking.closed())
  asking.ask({ kind: 'sample-of', bytes: 1 })
  t.true(asking.closed())
  const other = open(stage, peer, source)
  t.false(other.closed())
  stage.world.run(stage.world.nowMs + 2 * COST_MS)
  t.true(other.closed())
})

test('limits the number of channels', (t) => {
  const { stage, source, peer } = stageOf()
  const all = range(0, COST_CHANNELS_MAX + 1).map(() => open(stage, peer, source))
  t.deepEqual(
    all.map(({ closed }) => closed()),
    range(0, COST_CHANNELS_MAX + 1).map((at) => at === COST_CHANNELS_MAX),
  )
})
