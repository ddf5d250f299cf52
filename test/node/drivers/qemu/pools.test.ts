/** Pools on folders of the test, which go away by a rename. File systems that fill, hang and are unmounted: test/drills/disks/pools.test.ts. */
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { openPools, type Pool } from '../../../../node/drivers/common/pools.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import { realUntil } from '../../../contracts/until.ts'
import { noise } from '../../../noise.ts'
import { folderOf } from '../../../storage/folder.ts'
import { applied, HeldHost, MIB, mibIn } from './held-host.ts'
import { vmNumber } from './machines.ts'

const CONTENT = noise(2 * MIB, 1)
const WRITES = [{ at: 4_096, bytes: 8_192, seed: 2 }]
const VM = vmNumber(1)
const OTHER = vmNumber(2)
const MISSING = { message: /pool bulk is missing/ }

async function setUp(t: ExecutionContext) {
  t.timeout(120_000)
  const folder = await folderOf(t)
  const dataDir = join(folder, 'host')
  const path = join(folder, 'bulk')
  mkdirSync(path)
  let close = async (): Promise<void> => {}
  t.teardown(() => close())
  /** As a start of the peer. */
  async function open({
    hasStore = false,
    lookMs = 20,
    paths = { bulk: path },
  }: { hasStore?: boolean; lookMs?: number; paths?: Record<string, string> } = {}) {
    await close()
    const pools = await openPools({ dataDir, paths, times: { lookMs, hangMs: 30_000, startMs: 30_000 } })
    const use = (name: string) => pools.find((pool) => pool.name === name)?.forChunks()
    const store = { folder: join(dataDir, 'pools'), next: hasStore ? 'bulk' : undefined, use }
    const host = await HeldHost.open(dataDir, {
      scratch: join(folder, 'scratch'),
      diskPools: pools,
      pools: store,
    })
    host.wishes.set(VM, 'bulk')
    close = async () => {
      await host.close()
      for (const pool of pools) pool.close()
    }
    return { host, pool: pools[0] as Pool }
  }
  const unmount = (): void => {
    renameSync(path, `${path}.away`)
    mkdirSync(path)
  }
  const mount = (): void => renameSync(`${path}.away`, path)
  return { dataDir, mount, open, path, unmount }
}

test.serial(
  'a pool that is missing stops only its own VM, gets no files, and is used again when it returns',
  async (t) => {
    const { mount, open, path, unmount } = await setUp(t)
    let { host, pool } = await open()
    const image = await host.import(CONTENT)
    await host.start(VM, image)
    await host.write(VM, WRITES)
    await host.kill(VM)
    t.true((await host.prepare(VM, image)).startsWith(path))
    unmount()
    ;({ host, pool } = await open())

    t.like(host.disks.pools?.(), [{ name: 'bulk', vms: [VM], away: { why: 'is missing' } }])
    // Nor does it get new disks in the data folder.
    host.wishes.clear()
    await t.throwsAsync(host.prepare(VM, image), MISSING)
    await t.throwsAsync(
      toPromise((done) => host.disks.remove(VM, done)),
      MISSING,
    )
    t.true((await host.diskOf(OTHER, image)).equals(CONTENT))
    t.deepEqual(readdirSync(path), [])

    mount()
    await realUntil(() => !pool.isAway, 30_000)
    t.true((await host.diskOf(VM, image)).equals(applied(CONTENT, WRITES)))
  },
)

test.serial('a VM changes its pool when its guest is off, with a base of its own too', async (t) => {
  const { dataDir, open, path } = await setUp(t)
  const { host } = await open()
  const content = noise(34 * MIB, 1)
  const writes = [{ at: 0, bytes: 33 * MIB, seed: 3 }, ...WRITES]
  const image = await host.import(content)
  await host.start(VM, image)
  await host.write(VM, writes.slice(0, 1))
  t.is(await host.merge(VM), 1)
  await host.write(VM, WRITES)
  const point = await host.point(VM)

  host.wishes.clear()
  await host.changePools(VM)
  t.true(mibIn(join(dataDir, 'disks')) >= 34, 'the base is ready')
  t.false(existsSync(join(dataDir, 'disks', 'vms', VM)))
  await host.kill(VM)
  await host.changePools(VM)
  t.true((await host.prepare(VM, image)).startsWith(dataDir))
  await host.holdBases()
  await host.collect()
  t.true(mibIn(path) < 1, `${mibIn(path)} MiB`)
  for (const found of [await host.diskOf(VM, image), await host.contentOf(point)])
    t.true(found.equals(applied(content, writes)))
  t.deepEqual(host.disks.madeFrom(VM), [image])
  t.deepEqual(host.disks.pools?.()[0]?.vms, [])
})

test.serial(
  'a pool keeps its VMs at another path, and when the configuration no longer names it',
  async (t) => {
    const { open, path } = await setUp(t)
    const { host } = await open()
    const image = await host.import(CONTENT)
    await host.prepare(VM, image)
    renameSync(path, `${path}2`)
    for (const paths of [{ bulk: `${path}2` }, {}])
      t.true((await (await open({ paths })).host.prepare(VM, image)).startsWith(`${path}2`))
  },
)

test.serial(
  'the store moves into a pool, fails while that is away, and lacks its chunks once it is given up',
  async (t) => {
    const { dataDir, mount, open, path, unmount } = await setUp(t)
    const image = await (await open()).host.import(CONTENT)
    let { host, pool } = await open({ hasStore: true })
    host.wishes.clear()
    await host.prepare(VM, image)
    await host.collect()
    t.true(mibIn(path) >= 2 && mibIn(join(dataDir, 'chunks', 'segments')) < 0.1)

    unmount()
    ;({ host, pool } = await open({ hasStore: true }))
    host.wishes.clear()
    await t.throwsAsync(host.contentOf(image), MISSING)
    t.true((await host.diskOf(VM, image)).equals(CONTENT))
    mount()
    await realUntil(() => !pool.isAway, 30_000)
    t.true((await host.contentOf(image)).equals(CONTENT))

    unmount()
    rmSync(join(dataDir, 'pools', 'bulk'))
    ;({ host } = await open({ hasStore: true }))
    await t.throwsAsync(host.contentOf(image), { message: /lacks|missing/ })
    await host.import(CONTENT)
    t.true((await host.contentOf(image)).equals(CONTENT))
  },
)

test.serial(
  'a pool of the store that vanishes between two looks is no damage, also with linked chunks',
  async (t) => {
    const { dataDir, mount, open, path, unmount } = await setUp(t)
    mkdirSync(dataDir)
    mkdirSync(`${path}-chunks/deep`, { recursive: true })
    symlinkSync(`${path}-chunks/deep`, join(dataDir, 'chunks'))
    const image = await (await open({ hasStore: true })).host.import(CONTENT)
    const { host } = await open({ hasStore: true, lookMs: 600_000 })
    await toPromise((done) => host.chunks.sync(done))
    unmount()
    await t.throwsAsync(host.contentOf(image), { message: /missing in its pool/ })
    mount()
    t.true((await host.contentOf(image)).equals(CONTENT))
  },
)

test.serial(
  'a pool that is no longer named stays in use until a point has got its chunks out of it',
  async (t) => {
    const { open, unmount } = await setUp(t)
    let { host } = await open()
    const written = [{ at: 0, bytes: 34 * MIB, seed: 3 }]
    await host.start(VM, await host.import(Buffer.alloc(34 * MIB)))
    await host.write(VM, written)
    const point = await host.point(VM)
    await host.merge(VM)
    await host.kill(VM)
    await toPromise((done) => host.disks.remove(VM, done))
    await host.collect()
    ;({ host } = await open({ paths: {} }))
    host.kept.add(point)
    t.like(host.disks.pools?.(), [{ name: 'bulk', hasDisks: true }])
    await host.collect()
    await toPromise((done) => host.disks.usage?.('bulk', done))
    t.deepEqual(host.disks.pools?.(), [])
    unmount()
    t.true((await host.contentOf(point)).equals(applied(Buffer.alloc(34 * MIB), written)))
  },
)

for (const first of ['merge', 'copy'])
  test.serial(
    `a change of pool leaves only the overlay to copy, also beside a merge; the ${first} begins first`,
    async (t) => {
      const { dataDir, open } = await setUp(t)
      // The pool is on another file system, so that no hard link can stand in for a copy.
      const other = mkdtempSync('/dev/shm/godwit-pool-')
      const { host } = await open({ paths: { bulk: other } })
      t.teardown(() => rmSync(other, { recursive: true }))
      const content = noise(70 * MIB, 1)
      const writes = [{ at: 0, bytes: 40 * MIB, seed: 3 }, ...WRITES]
      await host.start(VM, await host.import(content))
      await host.holdBases()
      await host.write(VM, writes.slice(0, 1))
      const frozen = (): boolean => globSync(`${other}/*/disks/vms/${VM}/disk0.1.qcow2`).length > 0
      const merging = first === 'merge' ? host.merge(VM) : undefined
      if (merging !== undefined) await realUntil(frozen, 30_000)

      host.wishes.clear()
      // A capture freezes a large overlay, although the VM waits for its new pool.
      await Promise.all([host.copyAhead(VM), merging ?? host.point(VM)])
      await host.copyAhead(VM)
      await host.write(VM, WRITES)
      const [base = '', ...others] = globSync(join(dataDir, 'disks/bases/*.raw'))
      t.deepEqual(others, [])
      t.true(readFileSync(base).equals(applied(content, writes.slice(0, 1))))
      const { ino } = statSync(base)

      await host.kill(VM)
      await host.changePools(VM)
      t.is(statSync(join(dataDir, 'disks/vms', VM, 'disk0.1.raw')).ino, ino)
      t.true((await host.diskOf(VM, host.disks.madeFrom(VM)?.[0] ?? '')).equals(applied(content, writes)))
    },
  )
