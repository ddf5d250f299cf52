/** What a merge must never do: change what a guest reads, mistake one file for another, or move a snapshot's data into another pool. */
import { execFileSync } from 'node:child_process'
import { linkSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { openPools } from '../../../../../node/drivers/common/pools.ts'
import { mergeSizesOf } from '../../../../../node/drivers/qemu/disks/merging/policy.ts'
import type { Qmp } from '../../../../../node/drivers/qemu/qmp.ts'
import { toPromise } from '../../../../../storage/images/answer-promise.ts'
import { realUntil } from '../../../../contracts/until.ts'
import { noise } from '../../../../noise.ts'
import { folderOf } from '../../../../storage/folder.ts'
import { applied, HeldHost, KIB, MIB, mibIn, type Write } from '../held-host.ts'
import { vmNumber } from '../machines.ts'

const DATA_MIB = 4
const FIRST = noise(DATA_MIB * MIB, 1)
const VM = vmNumber(1)
const OTHER = vmNumber(2)

const rewrite = (seed: number): Write[] => [{ at: 0, bytes: DATA_MIB * MIB, seed }]

/** A merge waits while a base is being written, and that is noticed up to a second late. */
async function merged(host: HeldHost, vm: string): Promise<void> {
  for (let looks = 0; looks < 600; looks++) {
    if ((await host.merge(vm)) > 0) return
    await sleep(100)
  }
  throw new Error(`${vm} was not merged`)
}

/** A host with the pools `bulk` and `fast`, which merges after 2 MiB, in steps of 1 MiB. */
async function setUp(t: ExecutionContext) {
  t.timeout(120_000)
  const folder = await folderOf(t)
  const dataDir = join(folder, 'host')
  const paths = { bulk: join(folder, 'bulk'), fast: join(folder, 'fast') }
  for (const path of Object.values(paths)) mkdirSync(path)
  const pools = await openPools({ dataDir, paths, times: { lookMs: 20, hangMs: 30_000, startMs: 30_000 } })
  const options = { scratch: join(folder, 'scratch'), diskPools: pools, mergeSizes: mergeSizesOf(2, 1) }
  const host = await HeldHost.open(dataDir, options)
  t.teardown(async () => {
    await host.close()
    for (const pool of pools) pool.close()
  })
  const pool = (name: string) => pools.find((each) => each.name === name) as (typeof pools)[number]
  async function unmount(name: keyof typeof paths): Promise<void> {
    renameSync(paths[name], `${paths[name]}.away`)
    await realUntil(() => pool(name).isAway, 30_000)
  }
  async function mount(name: keyof typeof paths, from: string): Promise<void> {
    renameSync(from, paths[name])
    await realUntil(() => !pool(name).isAway, 30_000)
  }
  return { dataDir, host, mount, paths, unmount }
}

test.serial(
  'a guest that has written past the end of its image reads that data at every step of a merge',
  async (t) => {
    const { host } = await setUp(t)
    const writes = [{ at: 6 * MIB, bytes: 3 * MIB, seed: 2 }]
    const content = applied(Buffer.concat([FIRST, Buffer.alloc(8 * MIB)]), writes)
    await host.start(VM, await host.import(FIRST), content.length)
    await host.write(VM, writes)
    const qmp = host.qmpOf(VM) as Qmp
    const execute = qmp.execute.bind(qmp)
    const reads: boolean[] = []
    // The peer may die just before it has QEMU open the files again.
    qmp.execute = async (command, ...rest) => {
      if (command === 'blockdev-add') reads.push((await host.readByGuest(VM)).equals(content))
      return execute(command, ...rest)
    }
    await merged(host, VM)
    t.true(reads.length >= 6, `${reads.length} reads`)
    t.false(reads.includes(false))
  },
)

for (const [how, flags] of [
  ['with', ['-a']],
  ['without', ['-a', '--no-preserve=links']],
] as const)
  test.serial(
    `a pool that is copied ${how} its hard links keeps its data, and takes no more room`,
    async (t) => {
      const { host, mount, paths, unmount } = await setUp(t)
      const image = await host.import(FIRST)
      const otherContent = noise(DATA_MIB * MIB, 7)
      const otherImage = await host.import(otherContent)
      for (const vm of [VM, OTHER]) host.wishes.set(vm, 'bulk')
      await host.prepare(OTHER, otherImage)
      await host.start(VM, image)
      await host.write(VM, rewrite(2))
      await merged(host, VM)
      await host.holdBases()
      const snapshot = await host.point(VM)
      await host.kill(VM)
      const beforeMib = mibIn(paths.bulk)

      await unmount('bulk')
      execFileSync('cp', [...flags, `${paths.bulk}.away`, `${paths.bulk}.new`])
      await mount('bulk', `${paths.bulk}.new`)
      await host.holdBases()
      t.true(mibIn(paths.bulk) < beforeMib + 1, `${mibIn(paths.bulk)} MiB, and ${beforeMib} before`)
      await host.start(VM, image)
      await host.write(VM, rewrite(3))
      await merged(host, VM)

      t.true((await host.readByGuest(VM)).equals(applied(FIRST, rewrite(3))))
      t.true((await host.contentOf(snapshot)).equals(applied(FIRST, rewrite(2))))
      t.true((await host.diskOf(OTHER, otherImage)).equals(otherContent))
    },
  )

test.serial('a pool that returns as it was before the last merge is not merged on', async (t) => {
  const { host, mount, paths, unmount } = await setUp(t)
  host.wishes.set(VM, 'bulk')
  const image = await host.import(FIRST)
  await host.start(VM, image)
  await host.write(VM, rewrite(2))
  await merged(host, VM)
  await host.write(VM, rewrite(3))
  await host.kill(VM)
  execFileSync('cp', ['-a', paths.bulk, `${paths.bulk}.new`])
  await merged(host, VM)
  await unmount('bulk')
  await mount('bulk', `${paths.bulk}.new`)
  await host.merge(VM).catch(() => {})
  t.true((await host.diskOf(VM, image)).equals(applied(FIRST, rewrite(3))))
})

for (const home of [undefined, 'fast'] as const)
  test.serial(`a snapshot in ${home ?? 'the data folder'} outlasts the pool of its clone`, async (t) => {
    const { host, unmount } = await setUp(t)
    if (home !== undefined) host.wishes.set(VM, home)
    host.wishes.set(OTHER, 'bulk')
    const writes = [
      { at: 4 * KIB, bytes: 4 * KIB, seed: 2 },
      { at: MIB, bytes: MIB / 2, seed: 3 },
    ]
    await host.start(VM, await host.import(FIRST))
    await host.holdBases()
    await host.write(VM, writes)
    const snapshot = await host.point(VM)
    await host.start(OTHER, snapshot)
    await host.holdBases()
    // The clone overwrites the data, and then writes the snapshot's chunks again.
    for (const each of [rewrite(4), [...rewrite(1), ...writes]]) {
      await host.write(OTHER, each)
      await merged(host, OTHER)
    }
    await host.collect()
    await host.kill(OTHER)
    await unmount('bulk')
    t.true((await host.contentOf(snapshot)).equals(applied(FIRST, writes)))
  })

for (const home of [undefined, 'fast'] as const)
  test.serial(
    `a snapshot of a clone in ${home ?? 'the data folder'} outlasts the pool of the original`,
    async (t) => {
      const { host, unmount } = await setUp(t)
      host.wishes.set(VM, 'bulk')
      if (home !== undefined) host.wishes.set(OTHER, home)
      const image = await host.import(FIRST)
      await host.prepare(VM, image)
      await host.holdBases()
      await host.start(OTHER, image)
      await host.holdBases()
      const snapshot = await host.point(OTHER)
      await host.write(OTHER, rewrite(2))
      await merged(host, OTHER)
      await unmount('bulk')
      t.true((await host.contentOf(snapshot)).equals(FIRST))
    },
  )

/** Has a guest in `bulk` write some chunks, which the store then reads from that guest's base. */
async function withChunksInBulk(t: ExecutionContext) {
  const lab = await setUp(t)
  const { host } = lab
  host.wishes.set(OTHER, 'bulk')
  await host.start(OTHER, await host.import(noise(DATA_MIB * MIB, 7)))
  await host.write(OTHER, rewrite(2))
  await merged(host, OTHER)
  await host.kill(OTHER)
  return lab
}

const SAME_CHUNKS = [{ at: 0, bytes: 512 * KIB, seed: 2 }]

for (const home of [undefined, 'fast'] as const)
  test.serial(
    `a snapshot in ${home ?? 'the data folder'} outlasts the pool of a guest that has written the same chunks`,
    async (t) => {
      const { host, unmount } = await withChunksInBulk(t)
      if (home !== undefined) host.wishes.set(VM, home)
      await host.start(VM, await host.import(FIRST))
      await host.write(VM, SAME_CHUNKS)
      const snapshot = await host.point(VM)
      await host.write(VM, rewrite(3))
      await merged(host, VM)
      await unmount('bulk')
      t.true((await host.contentOf(snapshot)).equals(applied(FIRST, SAME_CHUNKS)))
    },
  )

test.serial(
  'a snapshot of a sealed overlay outlasts a pool that has the same chunks, and is lost before the merge',
  async (t) => {
    const { host, unmount } = await withChunksInBulk(t)
    host.wishes.set(VM, 'fast')
    await host.start(VM, await host.import(FIRST))
    await host.write(VM, rewrite(2))
    const snapshot = await host.point(VM)
    await unmount('bulk')
    await merged(host, VM)
    t.true((await host.contentOf(snapshot)).equals(applied(FIRST, rewrite(2))))
  },
)

test.serial('a snapshot of a small disk outlasts a pool that had its chunks first', async (t) => {
  const { host, unmount } = await withChunksInBulk(t)
  const content = noise(256 * KIB, 2)
  await host.start(VM, await host.import(content))
  await host.holdBases()
  const snapshot = await host.point(VM)
  await unmount('bulk')
  t.true((await host.contentOf(snapshot)).equals(content))
})

/** Merges a running guest twice, with a further hard link to the overlay of the second merge, and has it write enough for a third. */
async function withLinkedOverlay(t: ExecutionContext, folderOfLink: string) {
  const { dataDir, host } = await setUp(t)
  const folder = join(dataDir, 'disks/vms', VM)
  const link = join(folder, folderOfLink, 'disk0.2.qcow2')
  await host.start(VM, await host.import(FIRST))
  await host.write(VM, rewrite(2))
  await merged(host, VM)
  mkdirSync(dirname(link))
  linkSync(join(folder, 'disk0.qcow2'), link)
  await host.write(VM, rewrite(3))
  await merged(host, VM)
  await host.write(VM, rewrite(4))
  return { host, link }
}

test.serial(
  'a VM that was taken over goes on merging, although the daemon of its standby has left a link',
  async (t) => {
    const { host } = await withLinkedOverlay(t, 'daemon.lent')
    await merged(host, VM)
    t.true((await host.readByGuest(VM)).equals(applied(FIRST, rewrite(4))))
  },
)

test.serial(
  'a merge that a foreign hard link holds up says so, and ends once the link is gone',
  async (t) => {
    const { host, link } = await withLinkedOverlay(t, 'saved')
    await t.throwsAsync(merged(host, VM), { message: /has a hard link that Godwit has not made/ })
    rmSync(link)
    await merged(host, VM)
    t.true((await host.readByGuest(VM)).equals(applied(FIRST, rewrite(4))))
  },
)

test.serial('of two overlays that are due, the larger one is merged first', async (t) => {
  const { dataDir, host } = await setUp(t)
  const probe = vmNumber(3)
  for (const [vm, mib, seed] of [
    [VM, 3, 13],
    [OTHER, 4, 14],
    [probe, 3, 15],
  ] as const) {
    await host.start(vm, await host.import(noise(DATA_MIB * MIB, seed)))
    await host.write(vm, [{ at: 0, bytes: mib * MIB, seed: seed + 10 }])
    await host.kill(vm)
  }
  // While a base is being written, every due merge begins and none ends. A merge that has ended shows that this is over.
  await merged(host, probe)
  for (let looks = 0; looks < 600 && !(await host.mergeOnce(VM, OTHER)); looks++) await sleep(100)
  const isMerged = (vm: string) => readdirSync(join(dataDir, 'disks/vms', vm)).includes('disk0.1.raw')
  t.deepEqual([VM, OTHER].map(isMerged), [false, true])
})

test.serial('the files of a disk that was deleted give their room back at the next look', async (t) => {
  const { dataDir, host } = await setUp(t)
  const image = await host.import(FIRST)
  await host.start(VM, image)
  await host.write(VM, rewrite(2))
  await merged(host, VM)
  await host.kill(VM)
  const images = host.disks.neededImages(VM)
  await toPromise((done) => host.disks.remove(VM, done))
  host.discard([...images])
  await realUntil(() => images.every((each) => !host.manifests.has(each)), 30_000)
  await host.holdBases()
  t.deepEqual(readdirSync(join(dataDir, 'disks', 'held')), [])
})

test.serial(
  'a VM whose next pool is away starts in its present one, and changes over later with what it has written',
  async (t) => {
    const { dataDir, host, mount, paths, unmount } = await setUp(t)
    const image = await host.import(FIRST)
    await host.prepare(VM, image)
    await unmount('bulk')
    host.wishes.set(VM, 'bulk')
    t.true((await host.prepare(VM, image)).startsWith(dataDir))
    await host.start(VM, image)
    await host.write(VM, rewrite(2))
    await host.kill(VM)
    await mount('bulk', `${paths.bulk}.away`)
    t.true((await host.prepare(VM, image)).startsWith(paths.bulk))
    t.true((await host.diskOf(VM, image)).equals(applied(FIRST, rewrite(2))))
  },
)
