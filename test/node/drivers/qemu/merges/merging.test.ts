/** Disks that are held once: merges beside a QEMU that writes, and what the store keeps of them. Power cuts: test/drills/disks/merges.test.ts. */
import { execFileSync } from 'node:child_process'
import { closeSync, openSync, readdirSync, rmSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { mergeSizesOf } from '../../../../../node/drivers/qemu/disks/merging/policy.ts'
import { overlayNode } from '../../../../../node/drivers/qemu/layouts/parts.ts'
import type { Qmp } from '../../../../../node/drivers/qemu/qmp.ts'
import { toPromise } from '../../../../../storage/images/answer-promise.ts'
import { ChunkNames } from '../../../../../storage/images/chunk-names.ts'
import type { ChunkDamage } from '../../../../../storage/files/chunks/chunk-damage.ts'
import { frameKeys } from '../../../../../storage/files/chunks/frame-keys.ts'
import type { Scrubbed } from '../../../../../storage/images/chunk-store.ts'
import { noise } from '../../../../noise.ts'
import { folderOf } from '../../../../storage/folder.ts'
import { applied, HeldHost, KIB, MIB, mibIn, type Write } from '../held-host.ts'
import { vmNumber } from '../machines.ts'

const DATA_MIB = 34
const FIRST = Buffer.concat([noise(DATA_MIB * MIB, 1), Buffer.alloc(2 * MIB)])
const VM = vmNumber(1)
const OTHER = vmNumber(2)

const rewrite = (seed: number): Write[] => [{ at: 0, bytes: DATA_MIB * MIB, seed }]
/** A page in each of 64 chunks. */
const scattered = (seed: number): Write[] =>
  Array.from({ length: 64 }, (_, at) => ({
    at: at * 512 * KIB + seed * 4 * KIB,
    bytes: 4 * KIB,
    seed: 100 * seed + at,
  }))

type Options = Partial<Parameters<typeof HeldHost.open>[1]>

async function openIn(t: ExecutionContext, folder: string, options: Options = {}): Promise<HeldHost> {
  const host = await HeldHost.open(join(folder, 'host'), { scratch: join(folder, 'scratch'), ...options })
  t.teardown(() => host.close())
  return host
}

async function running(t: ExecutionContext, options: Options = {}) {
  t.timeout(120_000)
  const folder = await folderOf(t)
  const host = await openIn(t, folder, options)
  const image = await host.import(FIRST)
  await host.start(VM, image)
  await host.holdBases()
  return { folder, host, image }
}

test.serial('a disk takes its data once: new, rewritten, with a point, and after a TRIM', async (t) => {
  const { host, image } = await running(t)
  const isAbout = (mib: number): void =>
    void t.true(mibIn(host.folder) < mib + 3, `${mibIn(host.folder)} MiB`)
  isAbout(DATA_MIB)
  await host.write(VM, rewrite(2))
  t.is(await host.merge(VM), 1)
  isAbout(DATA_MIB)
  t.false(host.manifests.has(image))
  const point = await host.point(VM)
  isAbout(DATA_MIB)
  t.true((await host.contentOf(point)).equals(applied(FIRST, rewrite(2))))

  host.kept.clear()
  const trim = [{ at: MIB, bytes: (DATA_MIB - 1) * MIB }]
  await host.write(VM, trim)
  await host.kill(VM)
  t.is(await host.merge(VM), 1)
  isAbout(1)
  t.true((await host.diskOf(VM, image)).equals(applied(FIRST, [...rewrite(2), ...trim])))
})

test.serial('a point costs the blocks that changed, and outlasts a merge and its VM', async (t) => {
  const { host, image } = await running(t)
  const points = new Map<string, Buffer>()
  const writes = [] as Write[]
  for (const seed of [1, 2, 3]) {
    const before = host.chunks.bytes()
    await host.write(VM, scattered(seed))
    writes.push(...scattered(seed))
    points.set(await host.point(VM), applied(FIRST, writes))
    t.true(host.chunks.bytes() - before < 1.1 * 64 * 4 * KIB)
  }
  const areWhole = async (): Promise<void> => {
    for (const [point, content] of points) t.true((await host.contentOf(point)).equals(content))
  }
  // The second point goes, and the third is a patch on it.
  const second = [...points.keys()][1] as string
  for (const each of [points, host.kept]) each.delete(second)
  host.discard([second])
  await host.collect()
  await areWhole()

  await host.write(VM, rewrite(9))
  t.is(await host.merge(VM), 1)
  await areWhole()
  t.true(mibIn(host.folder) < 2 * DATA_MIB + 4)
  points.set(await host.point(VM), applied(FIRST, rewrite(9)))
  await host.kill(VM)
  await toPromise((done) => host.disks.remove(VM, done))
  host.discard([image])
  await host.collect(true)
  t.deepEqual(readdirSync(join(host.folder, 'disks', 'held')), [])
  await areWhole()
})

test.serial('a base that another VM has is copied before it is written', async (t) => {
  const { host, image } = await running(t)
  await host.prepare(OTHER, image)
  await host.write(VM, rewrite(2))
  t.is(await host.merge(VM, OTHER), 1)
  await host.kill(VM)
  t.true((await host.diskOf(OTHER, image)).equals(FIRST))
  t.true((await host.contentOf(image)).equals(FIRST))
  t.true((await host.diskOf(VM, image)).equals(applied(FIRST, rewrite(2))))
})

test.serial(
  'a chunk that has changed in its base is not served, and one that is stored again mends the base',
  async (t) => {
    const { host, image } = await running(t)
    await host.kill(VM)
    const file = openSync(join(host.folder, 'disks', 'bases', `${image}.raw`), 'r+')
    writeSync(file, 'rot', 5 * MIB)
    closeSync(file)
    const all = { bytesMax: Infinity, bytesPerSecondMax: Infinity }
    t.is((await toPromise<Scrubbed>((done) => host.chunks.scrub(all, done))).damaged.length, 1)
    await t.throwsAsync(host.contentOf(image))
    await host.import(FIRST)
    await host.holdBases()
    t.true((await host.diskOf(VM, image)).equals(FIRST))
  },
)

test.serial('damage that an earlier version has found in a base is listed', async (t) => {
  const { host, image } = await running(t)
  const file = openSync(join(host.folder, 'disks', 'bases', `${image}.raw`), 'r+')
  writeSync(file, 'rot', 5 * MIB)
  closeSync(file)
  await t.throwsAsync(host.contentOf(image))
  // As in a store of version 0.2.0, the chunk is now missing and not listed. Reading the base back finds it again.
  await (host.chunks.salvage as ChunkDamage).forgetUnused(new ChunkNames())
  t.deepEqual(await host.chunks.salvage.list(), [])
  await host.holdBases()
  t.is((await host.chunks.salvage.list()).length, 1)
})

test.serial('a patch outlasts the damage of its base, and is whole again after the repair', async (t) => {
  const { host, image } = await running(t)
  await host.write(VM, scattered(1))
  const point = await host.point(VM)
  await host.kill(VM)
  const file = openSync(join(host.folder, 'disks', 'bases', `${image}.raw`), 'r+')
  writeSync(file, Buffer.alloc(FIRST.length, 'rot'))
  closeSync(file)
  const all = { bytesMax: Infinity, bytesPerSecondMax: Infinity }
  for (const _ of [1, 2]) await toPromise<Scrubbed>((done) => host.chunks.scrub(all, done))
  await t.throwsAsync(host.contentOf(point))
  await host.import(FIRST)
  t.true((await host.contentOf(point)).equals(applied(FIRST, scattered(1))))
})

test.serial('the folder of a release without merges shrinks', async (t) => {
  const { folder, host, image } = await running(t, { isEarlier: true })
  await host.write(VM, [...rewrite(2), ...scattered(1)])
  const point = await host.point(VM)
  t.is(await host.merge(VM), 0)
  t.deepEqual(readdirSync(join(host.folder, 'disks', 'vms', VM)).toSorted(), ['disk0.qcow2', 'disks.json'])
  t.true(mibIn(host.folder) > 4 * DATA_MIB)
  await host.close()

  const later = await openIn(t, folder)
  later.kept.add(point)
  await later.holdBases()
  await later.merge(VM)
  t.true(mibIn(host.folder) < DATA_MIB + 3, `${mibIn(host.folder)} MiB`)
  for (const content of [await later.contentOf(point), await later.diskOf(VM, image)])
    t.true(content.equals(applied(FIRST, [...rewrite(2), ...scattered(1)])))
})

test.serial('an encrypted store keeps its own frames, and its disks are merged', async (t) => {
  const key = { id: 7, key: noise(32, 3) }
  const { host, image } = await running(t, { keys: frameKeys([key], true) })
  await host.write(VM, rewrite(2))
  const point = await host.point(VM)
  t.is(await host.merge(VM), 1)
  await host.kill(VM)
  t.true((await host.diskOf(VM, image)).equals(applied(FIRST, rewrite(2))))
  t.true(mibIn(join(host.folder, 'chunks')) >= DATA_MIB)
  t.true(mibIn(join(host.folder, 'disks')) < DATA_MIB + 3)
  t.true((await host.contentOf(point)).equals(applied(FIRST, rewrite(2))))
})

test.serial('a disk whose base has no file yet is not frozen, and keeps its writes', async (t) => {
  // A small base is written at once. A large one is watched for a while, and would be written again when it is deleted.
  const mergeSizes = { ...mergeSizesOf(), smallBaseBytes: FIRST.length }
  const { host, image } = await running(t, { mergeSizes })
  const [base] = host.disks.basesOf(VM)
  const content = applied(FIRST, rewrite(2))
  await host.write(VM, rewrite(2))
  await host.kill(VM)
  rmSync(base?.path ?? '')
  t.is(await host.merge(VM), 0)
  t.true((await host.contentOf(await host.point(VM))).equals(content))
  t.true((await host.diskOf(VM, image)).equals(content))
})

test.serial(
  'the top of a disk is found before a new overlay is attached, and if the old one stays writable',
  async (t) => {
    const { folder, host } = await running(t)
    const qmp = host.qmpOf(VM)
    const disks = join(host.folder, 'disks/vms', VM)
    const next = join(folder, 'next.qcow2')
    execFileSync('qemu-img', [
      'create',
      '-qu',
      '-f',
      'qcow2',
      '-F',
      'qcow2',
      '-b',
      'disk0.1.qcow2',
      next,
      '36M',
    ])
    const file = { driver: 'file', filename: next }
    await qmp?.execute('blockdev-add', { driver: 'qcow2', 'node-name': 'disk0-top1', file, backing: null })
    t.is(await host.topOf(VM), 'disk0')
    rmSync(join(disks, 'disk0.qcow2'))
    await qmp?.execute('blockdev-snapshot', { node: 'disk0', overlay: 'disk0-top1' })
    t.is(await host.topOf(VM), 'disk0-top1')
  },
)

test.serial('a merge goes on when QEMU cannot make the frozen overlay read-only', async (t) => {
  const { host, image } = await running(t)
  await host.write(VM, rewrite(2))
  const qmp = host.qmpOf(VM) as Qmp
  const execute = qmp.execute.bind(qmp)
  // As on a full disk.
  qmp.execute = async (command, ...rest) => {
    const answer = await execute(command, ...rest)
    if (!JSON.stringify(rest).includes('blockdev-snapshot')) return answer
    const nodes = (await execute('query-named-block-nodes')) as { drv: string; 'node-name': string }[]
    const backing = nodes.find(({ drv }) => drv === 'raw')?.['node-name']
    const writable = { ...overlayNode('disk0', 'disk0-file'), 'read-only': false, backing }
    return execute('blockdev-reopen', { options: [writable] })
  }
  t.is(await host.merge(VM), 1)
  await host.kill(VM)
  t.true((await host.diskOf(VM, image)).equals(applied(FIRST, rewrite(2))))
})
