/** Pools on real file systems that are those of the data folder or of another pool. It needs root. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { openPools, type Pool } from '../../../node/drivers/common/pools.ts'
import { POOL_COVERED } from '../../../protocols/pools.ts'
import { realUntil } from '../../contracts/until.ts'

const GIB = 1024 ** 3

/** A data folder on Btrfs. */
function setUp(t: ExecutionContext) {
  t.timeout(120_000)
  const folder = mkdtempSync(join(tmpdir(), 'godwit shared '))
  const run = (line: string): void => void execFileSync('sh', ['-c', line], { cwd: folder, stdio: 'pipe' })
  const mounted: string[] = []
  const mount = (source: string, point: string): void => {
    run(`mkdir -p ${point} && mount ${source} ${point}`)
    mounted.unshift(point)
  }
  const mountNewDisk = (point: string): void => {
    const image = `${mounted.length}.img`
    run(`mkfs.ext4 -q ${image} 32M`)
    mount(`-o loop ${image}`, point)
  }
  let pools: Pool[] = []
  t.teardown(() => {
    for (const pool of pools) pool.close()
    for (const point of mounted) run(`umount --lazy ${point}`)
    rmSync(folder, { recursive: true, maxRetries: 3 })
  })
  run('truncate -s 200M host.img && mkfs.btrfs -q host.img')
  mount('-o loop host.img', 'host')
  const dataDir = join(folder, 'host', 'data')
  for (const each of [dataDir, join(folder, 'host', 'plain')]) mkdirSync(each)
  /** As a start of the peer. */
  async function open(named: Record<string, string>, capacitiesGiB = {}) {
    for (const pool of pools) pool.close()
    const paths = Object.fromEntries(Object.entries(named).map(([name, path]) => [name, join(folder, path)]))
    const times = { lookMs: 50, hangMs: 30_000, startMs: 30_000 }
    pools = await openPools({ dataDir, paths, capacitiesGiB, times })
    for (const pool of pools) await pool.record(pool.contents)
    return pools as [Pool, ...Pool[]]
  }
  return { dataDir, folder, mount, mountNewDisk, open, run }
}

test.serial('a folder, a subvolume and a bind mount of the data disk add no room', async (t) => {
  const { mount, mountNewDisk, open, run } = setUp(t)
  run('btrfs subvolume create host/volume && mkdir host/bound')
  mount('--bind host/bound', 'bound')
  mountNewDisk('disk')
  run('mkdir disk/a disk/b')
  const onDisk = { first: 'disk/a' }
  await open(onDisk)
  const pools = await open({
    plain: 'host/plain',
    volume: 'host/volume',
    bound: 'bound',
    second: 'disk/b',
    ...onDisk,
  })
  const states = pools.map((pool) => pool.state())
  t.deepEqual(
    states.map((state) => [state?.name, state?.shares?.with, state?.capacityBytes === 0]),
    [
      ['plain', 'default', true],
      ['volume', 'default', true],
      ['bound', 'default', true],
      ['second', 'first', true],
      ['first', undefined, false],
    ],
  )
})

test.serial('the capacity of a shared pool counts once an operator has said that it is meant', async (t) => {
  const { dataDir, open } = setUp(t)
  const mark = join(dataDir, 'pools', 'bulk.shared')
  await open({ bulk: 'host/plain' }, { bulk: 2 })
  const [pool] = await open({ bulk: 'host/plain' }, { bulk: 2 })
  t.like(pool.state(), { capacityBytes: 0, shares: { mark } })
  writeFileSync(mark, '')
  await realUntil(() => pool.state()?.capacityBytes === 2 * GIB, 30_000)
  const [without] = await open({ bulk: 'host/plain' })
  t.like(without.state(), { capacityBytes: 0, shares: { with: 'default', mark: '' } })
})

test.serial('a shared pool of version 0.2.0 keeps the capacity that it was given', async (t) => {
  const { dataDir, open } = setUp(t)
  const [before] = await open({ bulk: 'host/plain' })
  before.close()
  writeFileSync(join(dataDir, 'pools', 'bulk.json'), JSON.stringify({ totalBytes: GIB, contents: [] }))
  const [pool] = await open({ bulk: 'host/plain' }, { bulk: 2 })
  t.like(pool.state(), { capacityBytes: 2 * GIB, shares: undefined })
})

for (const contents of [[], ['vms/web']])
  test.serial(`the real disk is mounted over a pool with ${contents.length} VMs`, async (t) => {
    const { folder, mountNewDisk, open } = setUp(t)
    const [before] = await open({ bulk: 'host/plain' })
    await before.record(contents)
    mountNewDisk('host/plain')
    await realUntil(() => before.state()?.away?.why === POOL_COVERED.why, 30_000)
    const [pool] = await open({ bulk: 'host/plain' })
    const made = readdirSync(join(folder, 'host', 'plain')).filter((name) => name.startsWith('godwit-'))
    const isEmpty = contents.length === 0
    t.is(made.length, isEmpty ? 1 : 0)
    t.is(pool.state()?.away?.why, isEmpty ? undefined : POOL_COVERED.why)
    t.is(pool.state()?.shares?.with, isEmpty ? undefined : 'default')
  })
