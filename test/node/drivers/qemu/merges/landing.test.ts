/** A download inside a site, or a backup's restore, writes its chunks straight into the base of a disk, and the store holds them there. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { Landings } from '../../../../../node/drivers/disks.ts'
import { mergeSizesOf } from '../../../../../node/drivers/qemu/disks/merging/policy.ts'
import { load } from '../../../../../storage/backup/load.ts'
import { localImages } from '../../../../../storage/backup/local-images.ts'
import { readIndex } from '../../../../../storage/backup/pack-index.ts'
import { frameKeys } from '../../../../../storage/files/chunks/frame-keys.ts'
import { toPromise } from '../../../../../storage/images/answer-promise.ts'
import { pack } from '../../../../../storage/images/chunk-content.ts'
import { fingerprintsOf } from '../../../../../storage/images/fingerprint.ts'
import type { Landing } from '../../../../../storage/images/landing.ts'
import { chunkAt, type Manifest } from '../../../../../storage/images/manifest.ts'
import { rawFrame } from '../../../../../storage/images/raw-frame.ts'
import { realUntil } from '../../../../contracts/until.ts'
import { noise } from '../../../../noise.ts'
import { made, saved } from '../../../../storage/backup/repositories.ts'
import { pointWith, TASK } from '../../../../storage/backup/support.ts'
import { folderOf } from '../../../../storage/folder.ts'
import { applied, HeldHost, KIB, MIB, mibIn } from '../held-host.ts'
import { vmNumber } from '../machines.ts'

const VM = vmNumber(1)
const CHUNK = 256 * KIB
/** 32 distinct chunks, a hole, and the first chunk once more. */
const CONTENT = Buffer.concat([
  noise(32 * CHUNK, 1),
  Buffer.alloc(CHUNK),
  noise(32 * CHUNK, 1).subarray(0, CHUNK),
])
const DISTINCT = Array.from({ length: 32 }, (_, index) => index)
const chunkOf = (index: number): Buffer => CONTENT.subarray(index * CHUNK, (index + 1) * CHUNK)

async function destination(t: ExecutionContext, options = {}) {
  t.timeout(60_000)
  const folder = await folderOf(t)
  const open = async (name: string): Promise<HeldHost> => {
    const terms = { scratch: join(folder, 'scratch'), mergeSizes: mergeSizesOf(1, 1), ...options }
    const host = await HeldHost.open(join(folder, name), terms)
    t.teardown(() => host.close())
    return host
  }
  const source = await open('source')
  const image = await source.import(CONTENT)
  const manifest = await toPromise<Manifest>((done) => source.manifests.get(image, done))
  const host = await open('host')
  await toPromise((done) => host.manifests.put(manifest, done))
  const idOf = (index: number): string => chunkAt(manifest, index) as string
  const begin = async (at = host) => {
    const landings = at.disks.landings?.(undefined) as Landings
    const landing = await new Promise<Landing | undefined>((done) => landings.land(manifest, done))
    const write = (index: number, frame = (index % 2 === 0 ? rawFrame : pack)(chunkOf(index))) =>
      toPromise<void>((done) => landing?.write(index, idOf(index), [frame], done))
    return { landing, write, release: () => landings.release() }
  }
  const missing = async (at = host): Promise<number[]> => {
    const isHeld = await toPromise<boolean[]>((done) => at.chunks.has(DISTINCT.map(idOf), done))
    return DISTINCT.filter((index) => !isHeld[index])
  }
  const bases = join(host.folder, 'disks', 'bases')
  return { bases, begin, host, idOf, image, missing, reopen: () => open('host') }
}

test.serial('the base has the image, and no byte of it is in the store itself', async (t) => {
  const { bases, begin, host, image } = await destination(t)
  const { landing, release, write } = await begin()
  await Promise.all(DISTINCT.map((index) => write(index)))
  t.false(existsSync(join(bases, `${image}.raw`)))
  await host.prepare(VM, image)
  release()
  t.false(landing?.isOpen)
  t.deepEqual(readdirSync(bases), [`${image}.raw`])
  t.true(readFileSync(join(bases, `${image}.raw`)).equals(CONTENT))
  t.true((await host.contentOf(image)).equals(CONTENT))
  const listed = await toPromise<Uint8Array>((done) =>
    host.lists.read(image, 0, CONTENT.length / 4_096, done),
  )
  t.true(Buffer.from(listed).equals(fingerprintsOf(CONTENT)))
  t.true(mibIn(join(host.folder, 'chunks', 'segments')) < 0.1)
})

test.serial('a merge into such a base keeps the image of a point whole', async (t) => {
  const { begin, host, image } = await destination(t)
  const { write } = await begin()
  await Promise.all(DISTINCT.map((index) => write(index)))
  host.kept.add(image)
  await host.start(VM, image)
  const writes = [{ at: 100 * KIB, bytes: 3 * MIB, seed: 7 }]
  await host.write(VM, writes)
  t.is(await host.merge(VM), 1)
  t.true((await host.contentOf(image)).equals(CONTENT))
  t.true((await host.contentOf(await host.point(VM))).equals(applied(CONTENT, writes)))
})

test.serial('a backup with patches is restored straight into a base', async (t) => {
  const { bases, host } = await destination(t)
  const { host: source, repository } = await made(t)
  const changed = applied(CONTENT, [{ at: 300 * KIB, bytes: 8 * KIB, seed: 7 }])
  const chunksIn = (disk: Buffer) =>
    Array.from({ length: 34 }, (_, at) =>
      at === 32 ? undefined : disk.subarray(at * CHUNK, (at + 1) * CHUNK),
    )
  await saved(repository, source, await pointWith(source, chunksIn(CONTENT), CHUNK, 1))
  const backup = await saved(repository, source, await pointWith(source, chunksIn(changed), CHUNK, 2))
  t.true(backup.addedBytes < CHUNK / 4)
  const { image } = backup.images[0]!
  const { land } = host.disks.landings!(undefined)
  const reserve = (): void => void t.fail('a base needs no room in the store')
  const local = localImages(host, undefined, () => ({ images: [image], land, reserve }))
  await load({ repository, index: await readIndex(repository) }, local, backup, TASK)
  t.true((await host.contentOf(image)).equals(changed))
  await host.prepare(VM, image)
  t.true(readFileSync(join(bases, `${image}.raw`)).equals(changed))
  t.true(mibIn(join(host.folder, 'chunks', 'segments')) < 0.1)
})

test.serial('a chunk that does not match its id is neither written nor held', async (t) => {
  const { bases, begin, host, image, missing } = await destination(t)
  const { write } = await begin()
  await Promise.all(DISTINCT.slice(1).map((index) => write(index)))
  await t.throwsAsync(write(0, rawFrame(chunkOf(1))), { message: /its source/ })
  t.deepEqual(await missing(), [0])
  await t.throwsAsync(host.prepare(VM, image))
  t.false(existsSync(join(bases, `${image}.raw`)))
})

test.serial('chunks that the store had, or got from elsewhere, are copied into the base', async (t) => {
  const { bases, begin, host, idOf, image } = await destination(t)
  const store = (index: number) =>
    toPromise((done) => host.chunks.write(idOf(index), pack(chunkOf(index)), CHUNK, done))
  await store(3)
  const { write } = await begin()
  const fetched = DISTINCT.filter((index) => index !== 3 && index !== 9)
  await Promise.all([store(9), ...fetched.map((index) => write(index))])
  await host.prepare(VM, image)
  t.true(readFileSync(join(bases, `${image}.raw`)).equals(CONTENT))
})

for (const end of ['a restart', 'a cancel'])
  test.serial(`after ${end} only the other chunks are missing`, async (t) => {
    const { bases, begin, host, image, missing, reopen } = await destination(t)
    const first = await begin()
    await Promise.all(DISTINCT.slice(0, 10).map((index) => first.write(index)))
    let next = host
    if (end === 'a cancel') first.release()
    else next = await host.close().then(reopen)
    await realUntil(() => readdirSync(bases).length === 0, 10_000)
    await next.collect()
    t.deepEqual(await missing(next), DISTINCT.slice(10))
    const second = await begin(next)
    await Promise.all(DISTINCT.slice(10).map((index) => second.write(index)))
    t.true((await next.diskOf(VM, image)).equals(CONTENT))
    await next.holdBases()
    await next.collect()
    t.is(readdirSync(join(next.folder, 'disks', 'held')).length, 1)
    t.true((await next.contentOf(image)).equals(CONTENT))
    first.release()
  })

test.serial('an encrypted store keeps its own chunks', async (t) => {
  const { begin } = await destination(t, { keys: frameKeys([{ id: 1, key: noise(32, 5) }], true) })
  t.is((await begin()).landing, undefined)
})
