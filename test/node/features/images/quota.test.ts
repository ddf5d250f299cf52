import test from 'ava'
import { waitFor } from '../../../../node/base/routine.ts'
import { type Deleted, DeletedRoom } from '../../../../node/features/images/store/deleted-room.ts'
import { GarbageCollection } from '../../../../node/features/images/store/garbage-collection.ts'
import { KeptCopies } from '../../../../node/features/images/store/kept-copies.ts'
import {
  keptReference,
  ownersByImage,
  type RetentionFacts,
} from '../../../../node/features/images/store/references.ts'
import type { Quota } from '../../../../node/base/config/quota.ts'
import { type Reservation, StorageQuota } from '../../../../node/features/images/store/quota.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import type { ImageId } from '../../../../protocols/ids.ts'
import type { Outcome } from '../../../../protocols/outcome.ts'
import { SimDisks } from '../../../../simulator/disks.ts'
import { nothingOutside } from '../../../../simulator/no-gateway.ts'
import { type Image, imageOf, range } from '../../../migration/swarm/support.ts'
import { vmNumber } from '../../drivers/qemu/machines.ts'
import { type ImageHost, isComplete, runnerOf, Scene } from './scene.ts'

const KIB = 1024
/** Six chunks of 4 KiB each, which do not compress. The images share none. */
const images: readonly Image[] = range(0, 4).map((n) => imageOf(range(n * 6, n * 6 + 6), 4096))
const idOf = (at: number): ImageId => (images[at] as Image).manifest.image

/** A host with kept copies of two VMs, the older based on image 0 and the younger on image 1; and a second host. */
function scene(
  seed: number,
  others: readonly Image[],
  quota: Quota | undefined,
  diskBytes = 1e9,
  ofDeleted: readonly Image[] = [],
) {
  const stage = new Scene(seed, [[...images.slice(0, 2), ...ofDeleted], others])
  const [host] = stage.hosts as [ImageHost]
  const { chunks, manifests, sim } = host.peer
  const disks = new SimDisks(stage.stage.world, { chunks, manifests })
  for (const at of [0, 1]) {
    stage.settle((done) => disks.prepare(vmNumber(at + 1), [{ image: idOf(at), bytes: 0 }], done))
    disks.writeChunk(vmNumber(at + 1), 1, Buffer.alloc(4096, at + 1))
    stage.settle<void>((done) =>
      disks.archive(vmNumber(at + 1), '1.1', { atMs: at, content: [{ image: idOf(at), bytes: 0 }] }, done),
    )
  }
  const facts: RetentionFacts = {
    references: () =>
      ownersByImage([
        ...disks.keptCopies().map(keptReference),
        { kind: 'deleted', name: 'data', images: ofDeleted.map(({ manifest }) => manifest.image) },
        { kind: 'pin', images: host.pins.list().map(({ image }) => image) },
      ]),
    mustSurvive: () => new Set(),
    whyUnknown: () => host.whyUnknown,
    otherPeers: () => ['p1'],
    isOfSite: () => true,
    imageName: () => '',
    peerName: (peer) => peer,
  }
  const ports = { chunks, manifests, disks, clock: sim.life.clock, directory: sim.directory }
  const kept = new KeptCopies(ports, facts, host.remoteCopies)
  const pool = { wasFull: false }
  const disk = () => ({ totalBytes: diskBytes, freeBytes: pool.wasFull ? 0 : diskBytes - chunks.bytes() })
  const measureDisk = (done: () => void): void => {
    if (!pool.wasFull) return done()
    stage.stage.world.after(5, () => {
      pool.wasFull = false
      done()
    })
  }
  const garbage = new GarbageCollection({ chunks, manifests, gateway: nothingOutside(stage.stage.world) })
  // Each of these images stands for a deleted volume, the oldest first.
  const deleted = (): Deleted[] =>
    ofDeleted
      .map(({ manifest }) => manifest.image)
      .filter((image) => manifests.has(image))
      .map((image) => ({
        pool: 'default',
        images: () => [image],
        giveUp: () => waitFor((done) => manifests.remove(image, done)),
      }))
  const deletedRoom = new DeletedRoom({ ...ports, disks: {}, facts, garbage, deleted })
  const storage = new StorageQuota(
    { ...ports, deletedRoom, storePool: 'default', disk, measureDisk, quota },
    kept,
    garbage,
  )
  const reserve = (bytes: number): Outcome<Reservation> | undefined => {
    const answers: Outcome<Reservation>[] = []
    storage.reserve('image x', bytes, (outcome) => answers.push(outcome))
    stage.run(60_000)
    return answers[0]
  }
  return { stage, host, disks, kept, garbage, storage, reserve, pool }
}

test('a pool that was full at its last probe is measured again before anything is refused or deleted', (t) => {
  const { disks, pool, reserve, stage, storage } = scene(1, images.slice(0, 2), undefined)
  pool.wasFull = true
  t.true(reserve(KIB)?.ok)
  t.is(disks.keptCopies().length, 2)

  pool.wasFull = true
  const stops: Failure[] = []
  storage.watch('image x', (failure) => stops.push(failure)).expects(KIB)
  stage.run(60_000)
  t.deepEqual(stops, [])
})

test('free space is what quota and disk leave, without what is reserved', (t) => {
  const { storage, reserve, host } = scene(1, [], { bytes: 200 * KIB })
  const before = storage.view()
  t.is(before.usedBytes, host.peer.chunks.bytes() + before.keptBytes)
  const first = reserve(50 * KIB)
  t.true(first?.ok)
  t.is(storage.view().reservedBytes, 50 * KIB)
  t.like(reserve(110 * KIB), { ok: false, failure: { code: 'QUOTA', quotaBytes: 200 * KIB } })
  if (first?.ok === true) first.value.release()
  t.true(reserve(110 * KIB)?.ok)
})

test('without a quota the disk is the limit, and a part of it stays free', (t) => {
  const { reserve } = scene(2, [], undefined, 1_000 * KIB)
  t.like(reserve(940 * KIB), { ok: false, failure: { code: 'QUOTA', quotaBytes: null } })
  t.true(reserve(800 * KIB)?.ok)
})

test('kept copies are deleted when space is needed, the oldest first, and no more than needed', (t) => {
  const { reserve, disks, host, kept } = scene(3, images, { bytes: 70 * KIB })
  t.true(reserve(30 * KIB)?.ok)
  t.deepEqual(
    disks.keptCopies().map(({ vm }) => vm),
    [vmNumber(2)],
  )
  t.false(isComplete(host, images[0] as Image), 'its image is deleted with it')
  t.true(isComplete(host, images[1] as Image))
  t.is(kept.bytes(), 4 * KIB)
})

test('deleted data is given up after the kept copies, the oldest first, and only if that frees enough', (t) => {
  const { reserve, disks, host } = scene(7, images, { bytes: 110 * KIB }, 1e9, images.slice(2))
  const left = () => [disks.keptCopies().length, ...images.slice(2).map((each) => isComplete(host, each))]
  t.like(reserve(130 * KIB), { ok: false, failure: { code: 'QUOTA' } })
  t.deepEqual(left(), [2, true, true])
  t.true(reserve(75 * KIB)?.ok)
  t.deepEqual(left(), [0, false, true])
})

test('no kept copy is deleted when all of them would not free enough', (t) => {
  const { reserve, disks } = scene(4, images, { bytes: 70 * KIB })
  t.like(reserve(90 * KIB), { ok: false, failure: { code: 'QUOTA', neededBytes: 90 * KIB } })
  t.is(disks.keptCopies().length, 2)
})

test('the only copy of data and pinned images stay, however much space is needed', async (t) => {
  const { reserve, disks, host, stage, kept } = scene(5, [images[1] as Image], { bytes: 70 * KIB })
  stage.settle<void>((done) => host.pins.pin({ image: idOf(1), name: '', atMs: 0 }, done))
  const listed = stage.settle<readonly { elsewhere: string }[]>((done) =>
    runnerOf(host).run(kept.list(), done),
  )
  t.deepEqual(
    listed.map(({ elsewhere }) => elsewhere),
    ['', 'p1'],
  )
  t.like(reserve(30 * KIB), { ok: false, failure: { code: 'QUOTA' } })
  t.true(isComplete(host, images[0] as Image) && isComplete(host, images[1] as Image))
  t.true(disks.keptCopies().some(({ vm }) => vm === vmNumber(1)))
})

test('nothing is deleted while a move may need it', (t) => {
  const { reserve, disks, host } = scene(6, images, { bytes: 70 * KIB })
  host.whyUnknown = 'a move may need it'
  t.like(reserve(30 * KIB), { ok: false })
  t.is(disks.keptCopies().length, 2)
})

test('a kept copy that was never captured is not deleted', (t) => {
  const { reserve, disks, stage } = scene(7, images, { bytes: 75 * KIB })
  for (const { name } of disks.keptCopies()) stage.settle<void>((done) => disks.dropKeptCopy(name, done))
  stage.settle((done) => disks.prepare(vmNumber(3), [{ image: idOf(0), bytes: 0 }], done))
  stage.settle<void>((done) => disks.archive(vmNumber(3), '1.1', { atMs: 0, content: [] }, done))
  t.like(reserve(60 * KIB), { ok: false })
  t.is(disks.keptCopies().length, 1)
})

test('an import that exceeds the quota is stopped, once', (t) => {
  const { storage, host, stage } = scene(8, [], { bytes: 80 * KIB })
  const stopped: Failure[] = []
  const watch = storage.watch('import of x', (failure) => stopped.push(failure))
  watch.expects(20 * KIB)
  stage.run(1_000)
  t.deepEqual(stopped, [])
  const more = imageOf(range(100, 120), 4096)
  for (const [id, frame] of more.frames) host.peer.chunks.write(id, frame, 4096, () => {})
  stage.run(1_000)
  watch.check()
  watch.check()
  t.is(stopped.length, 1)
  t.like(stopped[0], { code: 'QUOTA', what: 'import of x', neededBytes: storage.view().usedBytes - 80 * KIB })
  watch.release()
  t.is(storage.view().reservedBytes, 0)
})

test('an import that is larger than the free space is stopped at its start', (t) => {
  const { storage, stage } = scene(9, [], { bytes: 80 * KIB })
  const stopped: Failure[] = []
  const watch = storage.watch('import of x', (failure) => stopped.push(failure))
  watch.expects(1_000 * KIB)
  watch.expects(1_000 * KIB)
  let stops = 0
  watch.settled(() => (stops = stopped.length))
  stage.run(60_000)
  t.is(stops, 1)
  t.like(stopped, [{ code: 'QUOTA', neededBytes: 500 * KIB }])
})

test('one reservation frees space at a time, also when an answer leads to the next', (t) => {
  const { garbage, stage, storage } = scene(10, [], { bytes: 70 * KIB })
  const freeing: (() => void)[] = []
  garbage.freeSpace = (done) => void freeing.push(done)
  storage.reserve('first', 90 * KIB, () => storage.reserve('third', 90 * KIB, () => {}))
  storage.reserve('second', 90 * KIB, () => {})
  for (const expected of [1, 1, 1, 0]) {
    t.is(freeing.length, expected)
    freeing.pop()?.()
    stage.run(60_000)
  }
})
