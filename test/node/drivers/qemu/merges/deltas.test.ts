/** Scheduled points of a QEMU that writes: which of them are deltas, and that each chain gives the disk byte for byte. */
import { closeSync, openSync, readdirSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { CapturedDisk, Deltas, Resolved } from '../../../../../node/drivers/disks.ts'
import { mergeSizesOf } from '../../../../../node/drivers/qemu/disks/merging/policy.ts'
import { chainsAfter } from '../../../../../node/features/points/host/delta-chains.ts'
import type { DiskImage } from '../../../../../protocols/disk-state.ts'
import { newUlid } from '../../../../../protocols/ids.ts'
import type { Step } from '../../../../../protocols/points.ts'
import { toPromise } from '../../../../../storage/images/answer-promise.ts'
import { fingerprintsOf } from '../../../../../storage/images/fingerprint.ts'
import { chunkAt, type Manifest } from '../../../../../storage/images/manifest.ts'
import { noise } from '../../../../noise.ts'
import { folderOf } from '../../../../storage/folder.ts'
import { applied, HeldHost, KIB, MIB, type Write } from '../held-host.ts'
import { vmNumber } from '../machines.ts'

const VM = vmNumber(1)
/** The disk ends inside a block. */
const FIRST = Buffer.concat([noise(14 * MIB, 1), Buffer.alloc(2 * MIB - 512)])

/** A page in each of 32 chunks. */
const scattered = (seed: number): Write[] =>
  Array.from({ length: 32 }, (_, at) => ({
    at: at * 512 * KIB + seed * 4 * KIB,
    bytes: 4 * KIB,
    seed: 100 * seed + at,
  }))

/** Keeps the chain of a disk as a host does, and the content that it must give. */
class Series {
  content: Buffer = FIRST
  chain: DiskImage[] = []
  #last: { id: string; disks: DiskImage[]; step: Step | undefined } | undefined
  readonly host: HeldHost
  readonly image: string

  constructor(host: HeldHost, image: string) {
    this.host = host
    this.image = image
  }

  static async open(t: ExecutionContext): Promise<Series> {
    t.timeout(120_000)
    const folder = await folderOf(t)
    const host = await HeldHost.open(join(folder, 'host'), {
      scratch: join(folder, 'scratch'),
      mergeSizes: mergeSizesOf(1, 1),
    })
    t.teardown(() => host.close())
    const series = new Series(host, await host.import(FIRST))
    await host.start(VM, series.image)
    await host.holdBases()
    t.is((await series.point()).delta, undefined)
    return series
  }

  get deltas(): Deltas {
    return this.host.disks.deltas as Deltas
  }

  async write(writes: readonly Write[]): Promise<void> {
    await this.host.write(VM, writes)
    this.content = applied(this.content, writes)
  }

  async point(isRecorded = true): Promise<CapturedDisk> {
    const id = newUlid(Date.now(), Math.random)
    const moment = { series: { id, after: this.#last } }
    const [disk] = await toPromise<CapturedDisk[]>((done) => this.host.disks.capture(VM, done, moment))
    const { bytes, delta, image } = disk as CapturedDisk
    if (!isRecorded) return disk as CapturedDisk
    const step = delta && { after: '', deltas: [{ slot: 0, image, bytes: delta.bytes }] }
    const before = { disks: [{ image, bytes }], chains: [this.chain] }
    this.chain = step ? (chainsAfter(before, before.disks, step, [delta.base])[0] ?? []) : before.disks
    for (const each of this.chain) this.host.kept.add(each.image)
    this.#last = { id, disks: [{ image, bytes }], step }
    return disk as CapturedDisk
  }

  resolve(chain = this.chain): Promise<Resolved> {
    return toPromise((done) => this.deltas.resolve(VM, chain, FIRST.length, () => false, done))
  }

  async isRight(chain = this.chain, content = this.content): Promise<boolean> {
    const { image, isDamaged } = await this.resolve(chain)
    return !isDamaged && (await this.host.contentOf(image)).equals(content)
  }
}

test.serial(
  'scattered writes are stored as their blocks, and resolve to the image that a capture makes',
  async (t) => {
    const series = await Series.open(t)
    await series.write(scattered(1))
    t.is((await series.point()).delta?.bytes, 33 * 4 * KIB)
    const first = [series.chain, series.content] as const
    const trimAndEnd = [
      { at: MIB + 128 * KIB, bytes: 3 * MIB },
      { at: FIRST.length - 512, bytes: 512, seed: 7 },
    ]
    await series.write([
      ...scattered(2),
      ...scattered(1)
        .slice(9)
        .map((write) => ({ ...write, seed: 5 })),
      ...trimAndEnd,
    ])
    t.true(((await series.point()).delta?.bytes ?? Infinity) < 400 * KIB)
    t.is((await series.point()).delta?.bytes, 4 * KIB)
    t.is(series.chain.length, 4)
    t.true(await series.isRight())
    t.true(await series.isRight(...first))

    const joined = await toPromise<DiskImage>((done) =>
      series.deltas.join(series.chain.slice(1), FIRST.length, done),
    )
    const { image } = await series.resolve([series.chain[0] as DiskImage, joined])
    t.is(image, await series.host.point(VM))
  },
)

test.serial(
  'a chain goes on past other captures and a point that was not recorded, and begins again at a merge',
  async (t) => {
    const series = await Series.open(t)
    const start = series.chain
    await series.write(scattered(1))
    await series.host.point(VM)
    await series.write(scattered(2))
    await series.point(false)
    await series.write(scattered(3))
    t.is((await series.point()).delta?.bytes, 97 * 4 * KIB)
    const beforeMerge = [series.chain, series.content] as const

    await series.write([4, 5, 6, 7, 8, 9].flatMap(scattered))
    t.is(await series.host.merge(VM), 1)
    await series.write(scattered(4).map((write) => ({ ...write, seed: 3 })))
    const { delta, image } = await series.point()
    t.is(delta?.base?.image, series.host.disks.neededImages(VM)[0])
    t.is(series.chain.length, 2)
    t.true(await series.isRight())
    t.true(await series.isRight(...beforeMerge))
    // The holder of a replica knows nothing of the merge.
    t.true(await series.isRight([...beforeMerge[0], { image, bytes: delta?.bytes ?? 0 }]))
    t.is(beforeMerge[0][0], start[0])

    await series.write(scattered(10))
    t.like(await series.point(), { delta: { base: undefined } })
    t.true(await series.isRight())
  },
)

test.serial('points go on while a merge hashes, and a later chain begins at that merge', async (t) => {
  const series = await Series.open(t)
  const { host } = series
  await series.write(scattered(1))
  await series.point()
  const reached = Promise.withResolvers<void>()
  const released = Promise.withResolvers<void>()
  const refer = host.chunks.inPlace.refer.bind(host.chunks.inPlace)
  host.chunks.inPlace.refer = async (...args) => {
    reached.resolve()
    await released.promise
    return refer(...args)
  }
  await series.write([2, 3, 4, 5, 6, 7, 8, 9].flatMap(scattered))
  const merged = host.merge(VM)
  await reached.promise
  for (const seed of [2, 11]) {
    await series.write(scattered(seed).map((write) => ({ ...write, seed: 7 })))
    t.like(await series.point(), { delta: { base: undefined } })
  }
  released.resolve()
  t.is(await merged, 1)
  t.true(await series.isRight())

  await series.write(scattered(12))
  t.is((await series.point()).delta?.base?.earlierDeltas, 2)
  t.is(series.chain[0]?.image, host.disks.neededImages(VM)[0])
  t.is(series.chain.length, 4)
  t.true(await series.isRight())
})

test.serial('a merge and a capture for a move derive their block lists from the earlier one', async (t) => {
  const series = await Series.open(t)
  const { host } = series
  const draft = host.lists.draft(256 * KIB)
  for (let at = 0; at < FIRST.length; at += 256 * KIB)
    draft.set(at / 256 / KIB, fingerprintsOf(FIRST.subarray(at, at + 256 * KIB)))
  await toPromise((done) => draft.finish({ image: series.image, bytes: FIRST.length }, done))
  const isListed = async (image = ''): Promise<boolean> => {
    const list = await toPromise<Uint8Array>((done) => host.lists.read(image, 0, 4_096, done))
    return Buffer.from(list).equals(fingerprintsOf(series.content))
  }
  await series.write([
    { at: MIB, bytes: 2 * MIB, seed: 2 },
    { at: 5 * MIB, bytes: 2 * MIB },
    ...scattered(1).slice(20),
  ])
  t.is(await host.merge(VM), 1)
  t.true(await isListed(host.disks.neededImages(VM)[0]))
  await series.write(scattered(2).slice(9))
  t.true(await isListed(await host.point(VM)))
  // A capture of one block does not wait for a copy of the whole list.
  await series.write(scattered(3).slice(9, 10))
  const small = await host.point(VM)
  t.false(host.lists.list().includes(small))
})

test.serial('dense writes, a few chunks and a new guest get their ids at once', async (t) => {
  const series = await Series.open(t)
  const changes = [
    () => series.write([{ at: 0, bytes: 2 * MIB, seed: 2 }]),
    () => series.write(scattered(1).slice(0, 2)),
    async () => {
      await series.write(scattered(2))
      await series.host.kill(VM)
      await series.host.start(VM, series.image)
    },
  ]
  for (const change of changes) {
    await change()
    const { delta, image } = await series.point()
    t.is(delta, undefined)
    t.true((await series.host.contentOf(image)).equals(series.content))
  }
})

test.serial('a delta that the store has damaged gives a damaged image, and is not joined', async (t) => {
  const series = await Series.open(t)
  const { chunks, manifests } = series.host
  await series.write([1, 3, 5].flatMap(scattered))
  const { image } = await series.point()
  const manifest = await toPromise<Manifest>((done) => manifests.get(image, done))
  const [place] = await chunks.places([chunkAt(manifest, 1) ?? ''])
  const { folder } = chunks.segmentFiles
  const name = readdirSync(folder).find((each) => Number.parseInt(each) === place?.segment)
  const file = openSync(join(folder, name ?? ''), 'r+')
  writeSync(file, Buffer.alloc(16), 0, 16, (place?.offset ?? 0) + 8 * KIB)
  closeSync(file)

  const resolved = await series.resolve()
  t.true(resolved.isDamaged)
  await t.throwsAsync(series.host.contentOf(resolved.image))
  const joining = toPromise((done) => series.deltas.join(series.chain.slice(1), FIRST.length, done))
  t.like(await t.throwsAsync(joining), { failure: { code: 'CHUNK_MISSING' } })
  const accepting = toPromise((done) =>
    series.deltas.accept(series.chain[0] as DiskImage, FIRST.length, done),
  )
  t.like(await t.throwsAsync(accepting), { failure: { code: 'IMAGE_INVALID' } })
})
