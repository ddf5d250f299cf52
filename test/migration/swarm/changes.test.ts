/** A download that names an earlier image of the disk costs what differs, and still works where that cannot be used. */
import { hash } from 'node:crypto'
import test, { type ExecutionContext } from 'ava'
import { CHUNK_BYTES_MIN, COMPLETE_MS, MANIFEST_GROUP_CHUNKS } from '../../../protocols/limits.ts'
import { decode, encode, type Hello, type Message, type Piece } from '../../../protocols/swarm/messages.ts'
import { BLANK } from '../../../storage/images/blank.ts'
import type { ChunkStore } from '../../../storage/images/chunk-store.ts'
import { buildManifest, HASH_BYTES } from '../../../storage/images/manifest.ts'
import {
  holds,
  idsOf,
  type Image,
  imageOf,
  imageOfBlocks,
  type Peer,
  range,
  reportOf,
  Stage,
} from './support.ts'

const CHUNKS = 1_003
const contents = range(0, CHUNKS).map((index) => index % 7)
const first = imageOf(contents, CHUNK_BYTES_MIN)
/** Three new chunks, the last of the disk among them, and one that has become zeros. */
const second = imageOf(
  contents.map((n, index) =>
    index === 300 ? undefined : [5, 600, CHUNKS - 1].includes(index) ? 100 + index : n,
  ),
  CHUNK_BYTES_MIN,
)

/** The holder has downloaded `first`. `lookups`: chunks that either peer has looked up since. */
function scene(t: ExecutionContext, later: Image = second) {
  const stage = new Stage(1)
  const counts = { lookups: 0 }
  const counting = (store: ChunkStore): ChunkStore => {
    const has = store.has.bind(store)
    store.has = (ids, done) => {
      counts.lookups += ids.length
      has(ids, done)
    }
    return store
  }
  const join = stage.network.join.bind(stage.network)
  const filters = {
    heard: (message: Message): Message => message,
    said: (message: Message): Message => message,
  }
  const filter = (frame: Uint8Array, by: keyof typeof filters): Uint8Array => {
    const message: Message | Piece = frame[0] === 0xc1 ? ({ kind: 'piece' } as Piece) : decode(frame)
    return message.kind === 'piece' ? frame : encode(filters[by](message))
  }
  stage.network.join = (...args) => {
    const sim = join(...args)
    const serve = sim.transport.serve.bind(sim.transport)
    sim.transport.serve = (protocol, handlers) =>
      serve(
        protocol,
        !protocol.includes('swarm')
          ? handlers
          : {
              channel(peer, channel) {
                const send = channel.send.bind(channel)
                const onFrame = channel.onFrame.bind(channel)
                channel.send = (head, payload) => send(filter(head, 'said'), payload)
                channel.onFrame = (take) => onFrame((frame) => take(filter(frame, 'heard')))
                handlers.channel?.(peer, channel)
              },
            },
      )
    return sim
  }
  const host = stage.peer('host', 'there', [{ image: first }, { image: later }], counting)
  const holder = stage.peer('holder', 'here', [], counting)
  const pull = (image: Image, like?: Image, peer: Peer = holder) => {
    const fetched = stage.fetch(peer, image, [host], { like: like?.manifest.image })
    stage.world.run(stage.world.nowMs + 3_000)
    return fetched
  }
  reportOf(t, pull(first))
  counts.lookups = 0
  return { stage, host, holder, pull, counts, filters }
}

test('fetches and looks up only what differs, also if the source has deleted the earlier image', (t) => {
  const { host, holder, pull, counts } = scene(t)
  host.manifests.remove(first.manifest.image, () => {})
  const { wireBytes, compressedBytes } = reportOf(t, pull(second, first))
  t.true(holds(holder, second))
  t.true(wireBytes - compressedBytes < 3_000, `${wireBytes - compressedBytes} bytes beside the chunks`)
  t.is(counts.lookups, 2 * 3)
})

type Scene = ReturnType<typeof scene>
const lose = ({ holder }: Scene): void => {
  const [id = ''] = idsOf(first, [1])
  holder.chunks.damage(id)
  holder.chunks.read(id, () => {})
}
const withoutChanges = ({ changes: _changes, need: _need, ...hello }: Hello): Hello => hello
const CASES: Record<string, (given: Scene) => void> = {
  'the source knows no differences': ({ filters }) => {
    filters.heard = (heard) => (heard.kind === 'hello' ? withoutChanges(heard) : heard)
  },
  'equal sums hide a difference': ({ filters }) => {
    filters.heard = (heard) =>
      heard.kind === 'slices-of' ? { ...heard, parts: [], sums: new Uint8Array() } : heard
  },
  'the earlier image is deleted': (given) => {
    given.holder.manifests.remove(first.manifest.image, () => {})
    lose(given)
  },
  'the earlier image is reported as damaged': (given) => {
    lose(given)
    given.holder.swarm.damaged(first.manifest.image)
  },
  'a chunk was lost unnoticed some time ago': (given) => {
    lose(given)
    given.stage.world.run(given.stage.world.nowMs + COMPLETE_MS)
  },
}
for (const [what, prepare] of Object.entries(CASES))
  test(`completes the image when ${what}`, (t) => {
    const given = scene(t)
    prepare(given)
    reportOf(t, given.pull(second, first))
    t.true(holds(given.holder, second))
    t.is(given.stage.network.counts.blames, 0)
  })

test('completes the image of a disk that has grown', (t) => {
  const grown = imageOf([...contents, 50, 51], CHUNK_BYTES_MIN)
  const { holder, pull } = scene(t, grown)
  reportOf(t, pull(grown, first))
  t.true(holds(holder, grown))
})

test('bans a source that sends a slice beyond the end of the image', (t) => {
  const { stage, pull, filters } = scene(t)
  filters.said = (said) => (said.kind === 'slices' ? { ...said, slices: [8_000] } : said)
  t.is(pull(second, first).outcome, undefined)
  t.is(stage.network.counts.blames, 1)
})

test('compares only the groups that differ, in answers of several messages', (t) => {
  const chunks = 2 * MANIFEST_GROUP_CHUNKS + 20
  const hashes = Buffer.alloc(chunks * HASH_BYTES, hash('sha256', 'before', 'buffer'))
  const imageWith = (): Image => ({
    manifest: buildManifest(chunks * CHUNK_BYTES_MIN, CHUNK_BYTES_MIN, Buffer.from(hashes)),
    frames: new Map(),
  })
  const before = imageWith()
  hashes.fill(1, 0, 10_000 * HASH_BYTES).fill(2, hashes.length - HASH_BYTES)
  const after = imageWith()
  const stage = new Stage(2)
  const host = stage.peer('host', 'there', [{ image: after, indexes: [] }])
  const holder = stage.peer('holder', 'here', [{ image: before, indexes: [] }])
  const fetched = stage.fetch(holder, after, [host], { like: before.manifest.image, only: 'manifest' })
  stage.world.run(10_000)
  t.true(reportOf(t, fetched).wireBytes < 1.05 * 10_000 * HASH_BYTES)
})

for (const isNamed of [true, false])
  test(`takes unchanged blocks from an earlier image without a list, ${isNamed ? 'by name' : 'as a point'}`, (t) => {
    const before = imageOfBlocks(range(0, 128))
    const after = imageOfBlocks(range(0, 128).with(20, 500).with(100, 501))
    const stage = new Stage(3)
    const peerWith = (id: string, image: Image): Peer =>
      stage.peer(id, id, [{ image }], undefined, undefined, {
        blocks: true,
        unlisted: [image],
        ...(!isNamed && { points: [image] }),
      })
    const host = peerWith('host', after)
    const holder = peerWith('holder', before)
    const fetched = stage.fetch(holder, after, [host], isNamed ? { like: before.manifest.image } : {})
    stage.world.run(10_000)
    t.is(reportOf(t, fetched).matchedBytes, 30 * 4_096)
    t.true(holds(holder, after))
  })

test('an image that resembles no other waits for no block list', (t) => {
  const other = imageOfBlocks(range(0, 128))
  const delta = imageOfBlocks(range(200, 328))
  const stage = new Stage(4)
  const peerWith = (id: string, image: Image): Peer =>
    stage.peer(id, id, [{ image }], undefined, undefined, {
      blocks: true,
      unlisted: [image],
      listsMs: 50_000,
    })
  const host = peerWith('host', delta)
  const holder = peerWith('holder', other)
  stage.fetch(holder, delta, [host], { like: BLANK.image })
  stage.world.run(2_000)
  t.true(holds(holder, delta))
})
