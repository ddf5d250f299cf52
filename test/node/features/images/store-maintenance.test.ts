/** Damaged chunks are found and fetched from other peers, and garbage is deleted. */
import test from 'ava'
import { Counters } from '../../../../node/observation/counters.ts'
import { DamagedImages } from '../../../../node/features/images/store/damaged-images.ts'
import { GarbageCollection } from '../../../../node/features/images/store/garbage-collection.ts'
import {
  STORE_MAINTENANCE,
  StoreMaintenance,
} from '../../../../node/features/images/store/store-maintenance.ts'
import type { Pull } from '../../../../node/features/images/store/downloads.ts'
import { SCRUB_PASS_MS } from '../../../../protocols/limits.ts'
import { NO_COST } from '../../../../protocols/move/messages.ts'
import { ok } from '../../../../protocols/outcome.ts'
import type { ChunkId } from '../../../../protocols/ids.ts'
import { eventLog } from '../../../../node/base/events/event-log.ts'
import { silentLog } from '../../../../node/base/log.ts'
import { SimJournal } from '../../../../simulator/journal.ts'
import { nothingOutside } from '../../../../simulator/no-gateway.ts'
import { chunk } from '../../../contracts/chunk.ts'
import { holds, idsOf, imageOf, range, Stage } from '../../../migration/swarm/support.ts'
import { Runner } from '../../../../node/base/routine.ts'
import { Loops } from '../../../../node/toolkit/loops.ts'

const MINUTE = 60_000

/** Two peers with the same image, and the store maintenance of the second. */
function scene(seed: number) {
  const image = imageOf(range(0, 40))
  const other = imageOf(range(100, 110))
  const stage = new Stage(seed)
  const source = stage.peer('a', 'one', [{ image }])
  const peer = stage.peer('b', 'one', [{ image }, { image: other }])
  const journal = new SimJournal(stage.world, 'b')
  const counts = new Counters()
  const asked: string[] = []
  const pull: Pull = ({ images }, _onCost, done) => {
    asked.push(...images.map((each) => each.image))
    const [{ image: wanted, only } = { image: '' }] = images
    return peer.swarm.download({
      image: wanted,
      ...(only && { only }),
      sources: [source.id],
      isSameSite: () => true,
      onProgress: () => {},
      done: (outcome) =>
        done(outcome.ok ? ok({ ...NO_COST, ...outcome.value.report, totalBytes: 0 }) : outcome),
    })
  }
  const { clock } = peer.sim.life
  const { chunks, manifests } = peer
  const garbage = new GarbageCollection({ chunks, manifests, gateway: nothingOutside(stage.world) })
  const maintenance = new StoreMaintenance(
    {
      clock,
      chunks,
      manifests,
      damage: new DamagedImages({ chunks, manifests }),
      events: eventLog({ clock, journal, log: silentLog }),
    },
    garbage,
    pull,
    counts,
  )
  const group = { role: 'follower', level: 0 }
  const context = {
    agreement: { mesh: group, site: group },
    bugs: { runner: () => new Runner(clock) },
    ports: { clock },
    isReady: () => true,
    isStarted: () => true,
    retention: { maintenance },
  }
  const loops = new Loops(() => context, clock)
  const loop = { start: () => loops.add([STORE_MAINTENANCE]), stop: () => loops.stop() }
  const notes = (): string[] => {
    const texts: string[] = []
    journal.tail(50, (outcome) => outcome.ok && texts.push(...outcome.value.map(({ text }) => text)))
    stage.world.run(stage.world.nowMs + 10)
    return texts
  }
  return { image, other, stage, source, peer, maintenance: loop, garbage, counts, asked, notes }
}

test('a damaged chunk is found, and fetched from a peer that has it', (t) => {
  const { image, stage, peer, source, maintenance, counts, asked, notes } = scene(1)
  const [bad = ''] = idsOf(image, [17])
  peer.chunks.damage(bad)
  maintenance.start()
  stage.world.run(stage.world.nowMs + 3 * MINUTE)
  t.true(holds(peer, image))
  t.deepEqual(asked, [image.manifest.image], 'the image with the chunk, once')
  t.is(source.served.reads, 1, 'one chunk is transferred')
  t.is(counts.values().godwit_store_damaged_chunks_total, 1)
  t.true(notes().some((text) => text.startsWith('the image was repaired')))
  let read: unknown
  peer.chunks.read(bad, (outcome) => (read = outcome))
  stage.world.run(stage.world.nowMs + 10)
  t.like(read, { ok: true })
})

test('a damaged chunk that several images share is fetched for one of them', (t) => {
  const { image, stage, peer, source, maintenance, asked } = scene(9)
  for (const last of [0, 1, 2])
    for (const { manifests } of [peer, source])
      manifests.put(imageOf([...range(0, 39), last]).manifest, () => {})
  peer.chunks.damage(idsOf(image, [17])[0] as ChunkId)
  maintenance.start()
  stage.world.run(3 * MINUTE)
  t.true(holds(peer, image))
  t.is(asked.length, 1)
})

test('damage that no peer can repair is tried again until one can', (t) => {
  const { other, stage, peer, source, maintenance, asked, notes } = scene(2)
  peer.chunks.damage(idsOf(other, [3])[0] as ChunkId)
  maintenance.start()
  stage.world.run(stage.world.nowMs + 5 * MINUTE)
  t.deepEqual(asked, [other.manifest.image])
  t.true(notes().some((text) => text.startsWith('the image stays damaged')))
  const [id = ''] = idsOf(other, [3])
  source.chunks.write(id, other.frames.get(id) as Uint8Array, other.manifest.chunkBytes, () => {})
  stage.world.run(stage.world.nowMs + 15 * MINUTE)
  t.true(holds(peer, other))
  t.is(asked.length, 2)
})

test('an incomplete image is not completed because one of its chunks was damaged', (t) => {
  const { other, stage, peer, maintenance, counts, asked } = scene(6)
  // Only this image has the damaged chunk, and the peer never had 19 of its others.
  peer.manifests.put(imageOf([100, ...range(200, 219)]).manifest, () => {})
  peer.manifests.remove(other.manifest.image, () => {})
  peer.chunks.damage(idsOf(other, [0])[0] as ChunkId)
  stage.world.run(stage.world.nowMs + 100)
  maintenance.start()
  stage.world.run(stage.world.nowMs + 3 * MINUTE)
  t.is(counts.values().godwit_store_damaged_chunks_total, 1)
  t.deepEqual(asked, [])
})

test('damage that a read has found before the scrub is repaired too', (t) => {
  const { image, stage, peer, maintenance } = scene(7)
  const [bad = ''] = idsOf(image, [17])
  peer.chunks.damage(bad)
  peer.chunks.read(bad, () => {})
  maintenance.start()
  stage.world.run(stage.world.nowMs + 3 * MINUTE)
  t.true(holds(peer, image))
})

test('hundreds of points that no peer can repair do not keep the scrub from going on', (t) => {
  const { other, stage, peer, maintenance, counts } = scene(8)
  for (const last of range(0, 200))
    peer.manifests.put(imageOf([100, last % 40, Math.floor(last / 40)]).manifest, () => {})
  peer.chunks.damage(idsOf(other, [0])[0] as ChunkId)
  maintenance.start()
  stage.world.run(stage.world.nowMs + 10 * MINUTE)
  const scrubbed = counts.values().godwit_store_scrubbed_bytes_total
  stage.world.run(stage.world.nowMs + 10 * MINUTE)
  t.true(counts.values().godwit_store_scrubbed_bytes_total > scrubbed)
})

test('a damaged manifest is fetched again, with the damaged chunks of its image', (t) => {
  const { image, other, stage, peer, source, maintenance, asked, notes } = scene(7)
  peer.manifests.damage(image.manifest.image)
  peer.manifests.damage(other.manifest.image)
  for (const id of idsOf(image, range(0, 3))) peer.chunks.damage(id)
  maintenance.start()
  stage.world.run(stage.world.nowMs + 3 * MINUTE)
  t.deepEqual(peer.manifests.damaged(), [other.manifest.image], 'no peer has the other image')
  t.deepEqual(new Set(asked), new Set([image.manifest.image, other.manifest.image]))
  t.is(source.served.reads, 3)
  t.true(holds(peer, image))
  const texts = notes()
  t.true(texts.some((text) => text.startsWith('the manifest of this image was fetched again')))
  t.true(texts.some((text) => text.startsWith('the manifest of this image stays damaged: NO_SOURCE')))
  t.is(texts.filter((text) => text.startsWith('the disk has damaged the manifest')).length, 2)
})

test('chunks that no manifest refers to are deleted, others stay', (t) => {
  const { image, other, stage, peer, maintenance, counts } = scene(3)
  for (const n of range(0, 5)) peer.chunks.write(chunk(n).id, chunk(n).frame, 4096, () => {})
  stage.world.run(stage.world.nowMs + 10)
  t.is(peer.chunks.held().size, 55)
  maintenance.start()
  stage.world.run(stage.world.nowMs + 3 * MINUTE)
  t.is(peer.chunks.held().size, 50)
  t.true(holds(peer, image) && holds(peer, other))
  t.true(counts.values().godwit_store_collected_bytes_total > 0)
})

test('chunks of deleted images are collected within minutes, but not after each deletion', (t) => {
  const { other, stage, peer, maintenance, garbage } = scene(8)
  maintenance.start()
  stage.world.run(2 * MINUTE)
  peer.manifests.remove(other.manifest.image, () => (garbage.hasGarbage = true))
  stage.world.run(8 * MINUTE)
  t.is(peer.chunks.held().size, 50)
  stage.world.run(14 * MINUTE)
  t.is(peer.chunks.held().size, 40)
})

test('no chunk is deleted while a manifest cannot be read', (t) => {
  const { stage, peer, maintenance, notes } = scene(4)
  peer.chunks.write(chunk(1).id, chunk(1).frame, 4096, () => {})
  peer.manifests.fail = { code: 'DATA_CORRUPT', what: 'a manifest', why: 'it is not what its name says' }
  maintenance.start()
  stage.world.run(stage.world.nowMs + 3 * MINUTE)
  t.is(peer.chunks.held().size, 51)
  t.true(notes().some((text) => text === 'collecting garbage failed: DATA_CORRUPT'))
})

test('after a stop it does nothing', (t) => {
  const { image, stage, peer, maintenance, asked } = scene(5)
  peer.chunks.damage(idsOf(image, [1])[0] as ChunkId)
  maintenance.start()
  maintenance.stop()
  stage.world.run(stage.world.nowMs + 5 * MINUTE)
  t.deepEqual(asked, [])
})

test('a store that takes several turns to read rests between two passes', (t) => {
  const { stage, peer, maintenance } = scene(3)
  const scrub = peer.chunks.scrub.bind(peer.chunks)
  let turns = 0
  peer.chunks.scrub = (terms, done) => {
    turns++
    scrub({ ...terms, bytesMax: peer.chunks.bytes() / 3 }, done)
  }
  maintenance.start()
  stage.world.run(10 * MINUTE)
  const ofPass = turns
  t.true(ofPass >= 3 && ofPass <= 4, `${ofPass} turns`)
  stage.world.run(SCRUB_PASS_MS)
  t.is(turns, ofPass)
  stage.world.run(SCRUB_PASS_MS + 15 * MINUTE)
  t.is(turns, 2 * ofPass)
})
