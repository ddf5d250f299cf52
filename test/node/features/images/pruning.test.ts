import test from 'ava'
import type { Image } from '../../../migration/swarm/support.ts'
import { idsOf, imageOf, range } from '../../../migration/swarm/support.ts'
import { fc, testProp } from '../../../properties.ts'
import { type ImageHost, isComplete, Scene } from './scene.ts'

/** Neighbours share half of their chunks. */
const images: readonly Image[] = range(0, 4).map((n) => imageOf(range(n * 3, n * 3 + 6), 4096))
const idOf = (at: number): string => (images[at] as Image).manifest.image

test('a dry run lists what would be deleted, what stays and why, and deletes nothing', (t) => {
  const scene = new Scene(1, [images.slice(0, 3), [images[1] as Image]])
  const [host] = scene.hosts as [ImageHost, ImageHost]
  for (const at of [0, 1]) scene.named.add(idOf(at))
  const before = host.peer.chunks.bytes()
  const run = scene.prune(host, { dryRun: true })
  scene.run(1_000)
  t.like(run.outcome, { ok: true })
  const items = run.outcome?.ok === true ? run.outcome.value : []
  const decision = (id: string): unknown =>
    items.filter((each) => each.id === id).map(({ drops, why }) => [drops, why])
  t.deepEqual(decision(idOf(0)), [[false, 'no other copy is known at this site']])
  t.deepEqual(decision(idOf(1)), [[true, 'p1 holds it']])
  t.deepEqual(decision(idOf(2)), [[true, 'nothing refers to it']])
  t.is(host.peer.chunks.bytes(), before)
  const told = items.find(({ kind }) => kind === 'chunks')?.bytes ?? 0
  t.true(told > 0)
  // Neighbours share half of their chunks, and image 0 stays.
  const freed = (at: number): number[] =>
    items.filter(({ id }) => id === idOf(at)).map(({ bytes, frees }) => (frees ?? 0) / bytes)
  t.deepEqual(
    [0, 1, 2].map((at) => freed(at)[0]),
    [0, 0.5, 0.5],
  )

  const real = scene.prune(host)
  scene.run(1_000)
  t.deepEqual(real.outcome, run.outcome, 'the real run does the same')
  t.is(host.peer.chunks.bytes(), before - told)
  t.deepEqual(host.peer.manifests.list(), [idOf(0)])
})

test('with force the only known copy of an image is deleted, but nothing that has a reference', (t) => {
  const scene = new Scene(2, [images])
  const [host] = scene.hosts as [ImageHost]
  for (const at of [0, 1]) scene.named.add(idOf(at))
  host.referenced.add(idOf(1))
  scene.settle<void>((done) => host.pins.pin({ image: idOf(2), name: '', atMs: 0 }, done))
  scene.prune(host, { force: true })
  scene.run(1_000)
  t.deepEqual(host.peer.manifests.list(), [idOf(1), idOf(2)].sort())
})

test('nothing is deleted while references may be unknown, not even with force', (t) => {
  const scene = new Scene(3, [images])
  const [host] = scene.hosts as [ImageHost]
  host.whyUnknown = 'a move may need it'
  const run = scene.prune(host, { force: true })
  scene.run(1_000)
  t.is(host.peer.manifests.list().length, 4)
  t.true(run.outcome?.ok === true && run.outcome.value.every(({ drops }) => !drops))
})

test('two peers that prune at the same time do not rely on each other', (t) => {
  const whole = [images[0] as Image]
  const scene = new Scene(4, [whole, whole])
  const [one, other] = scene.hosts as [ImageHost, ImageHost]
  scene.named.add(idOf(0))
  const runs = [scene.prune(one), scene.prune(other)]
  scene.run(1_000)
  t.true(isComplete(one, images[0] as Image) && isComplete(other, images[0] as Image))
  t.true(runs.every(({ outcome }) => outcome?.ok === true && outcome.value.every(({ drops }) => !drops)))
  scene.prune(one)
  scene.run(1_000)
  t.deepEqual([isComplete(one, images[0] as Image), isComplete(other, images[0] as Image)], [false, true])
})

test('a copy that cannot be synced does not count', (t) => {
  const whole = [images[0] as Image]
  const scene = new Scene(8, [whole, whole])
  const [one, other] = scene.hosts as [ImageHost, ImageHost]
  scene.named.add(idOf(0))
  other.peer.chunks.full = true
  scene.prune(one)
  scene.run(1_000)
  t.true(isComplete(one, images[0] as Image))
})

test('the copy of a peer that does not answer does not count', (t) => {
  const whole = [images[0] as Image]
  const scene = new Scene(5, [whole, whole])
  const [one, other] = scene.hosts as [ImageHost, ImageHost]
  scene.named.add(idOf(0))
  other.peer.sim.life.pause()
  scene.prune(one)
  scene.run(30_000)
  t.true(isComplete(one, images[0] as Image))
})

test('when a manifest cannot be deleted pruning ends, and the images stay complete', (t) => {
  const scene = new Scene(6, [images])
  const [host] = scene.hosts as [ImageHost]
  host.peer.manifests.fail = { code: 'IO', path: 'x', why: 'no' }
  const run = scene.prune(host)
  scene.run(1_000)
  t.like(run.outcome, { ok: false, failure: { code: 'IO' } })
  host.peer.manifests.fail = undefined
  t.true(images.every((image) => isComplete(host, image)))
})

test('pins survive a power cut until they are removed', (t) => {
  const scene = new Scene(7, [images])
  const [host] = scene.hosts as [ImageHost]
  scene.settle<void>((done) => host.pins.pin({ image: idOf(0), name: 'x', atMs: 1 }, done))
  scene.restart(host)
  t.deepEqual(host.pins.list(), [{ image: idOf(0), name: 'x', atMs: 1 }])
  scene.settle<void>((done) => host.pins.unpin(idOf(0), done))
  scene.restart(host)
  t.false(host.pins.has(idOf(0)))
  host.store.full = true
  let failed: unknown
  host.pins.pin({ image: idOf(1), name: '', atMs: 1 }, (outcome) => (failed = outcome))
  scene.run(100)
  t.like(failed, { ok: false, failure: { code: 'DISK_FULL' } })
  t.false(host.pins.has(idOf(1)))
})

const peer = fc.integer({ min: 0, max: 2 })
const image = fc.integer({ min: 0, max: images.length - 1 })
const ms = fc.constantFrom(0, 1, 3, 8, 40, 400)
const command = fc.oneof(
  { weight: 5, arbitrary: fc.record({ do: fc.constant('prune' as const), peer, ms }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('refer' as const), peer, image, ms }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('unrefer' as const), peer, image, ms }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('pin' as const), peer, image, ms }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('name' as const), image, ms }) },
  { weight: 3, arbitrary: fc.record({ do: fc.constant('fetch' as const), peer, image, ms }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('crash' as const), peer, ms }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('wait' as const), ms: fc.constant(700_000) }) },
)

testProp(
  'after any sequence of prunes, downloads and crashes, referenced images and one copy of each named image are left',
  [fc.array(command, { maxLength: 25 }), fc.integer({ min: 1, max: 1_000_000 })],
  (t, commands, seed) => {
    const scene = new Scene(seed, [images, images, images.slice(0, 2)])
    for (const at of [0, 1]) scene.named.add(idOf(at))
    /** Each host has its referenced images completely, and some host has each named image. */
    const check = (): void => {
      for (const host of scene.hosts)
        for (const each of images)
          if (host.referenced.has(each.manifest.image) && !isComplete(host, each))
            throw new Error(`${host.peer.id} has lost an image with a reference`)
      for (const each of images)
        if (scene.named.has(each.manifest.image) && !scene.hosts.some((host) => isComplete(host, each)))
          throw new Error('the last copy of a named image is deleted')
    }
    for (const each of commands) {
      const host = scene.hosts['peer' in each ? each.peer : 0] as ImageHost
      const wanted = images['image' in each ? each.image : 0] as Image
      const id = wanted.manifest.image
      if (each.do === 'prune') scene.prune(host)
      if (each.do === 'refer') whenComplete(host, wanted, () => host.referenced.add(id))
      if (each.do === 'unrefer') host.referenced.delete(id)
      if (each.do === 'pin' && isComplete(host, wanted))
        host.pins.pin({ image: id, name: '', atMs: 0 }, () => {})
      if (each.do === 'name') whenComplete(host, wanted, () => scene.named.add(id))
      if (each.do === 'fetch') fetchImage(host, wanted)
      if (each.do === 'crash') scene.restart(host)
      scene.run(each.ms, check)
    }
    t.pass()
  },
  { numRuns: 80 },
)

/** Calls `run` if the image is complete after a sync. */
function whenComplete(host: ImageHost, image: Image, run: () => void): void {
  const { peer } = host
  peer.chunks.sync(() => peer === host.peer && isComplete(host, image) && run())
}

/** Like a download: a hold protects the chunks from the first request to the sync. */
function fetchImage(host: ImageHost, { manifest, frames }: Image): void {
  const { chunks, manifests } = host.peer
  const hold = chunks.hold()
  manifests.put(manifest, () =>
    chunks.has(idsOf({ manifest, frames }), () => {
      for (const [id, frame] of frames) chunks.write(id, frame, manifest.chunkBytes, () => {})
      chunks.sync(() => hold.release())
    }),
  )
}
