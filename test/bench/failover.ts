/** A site of two hosts and a witness with an armed VM: how long a takeover and a stall take, and what the copy costs. */
import { setTimeout as sleep } from 'node:timers/promises'
import { LEASE_RENEW_MS } from '../../protocols/limits.ts'
import { runSeed } from '../../simulator/scenario.ts'
import { quietDay } from '../../simulator/scenarios/failover/quiet-day.ts'
import { type Peer, until } from '../e2e/support.ts'
import { Site, VM } from '../faults/failover/site.ts'
import type { GuestKind } from '../faults/failover/vm-lab.ts'
import { COMMITS_PER_STEP, COMMITS_STEPS } from '../guest/boot-sector.ts'
import { type Bench, type Row, lower } from './bench.ts'
import { leader } from './failover/leader.ts'

type Options = Parameters<Bench>[0]

const MIB = 1024 ** 2
/** Of each series of writes. */
const WRITING_MS = 10_000

const CASES: Readonly<Record<string, (options: Options) => Promise<Row[]>>> = {
  month({ quick }) {
    const days = Array.from({ length: quick ? 3 : 30 }, (_, at) =>
      runSeed(quietDay, { seed: at + 1, peers: 3 }, () => 0),
    )
    const failed = days.filter(({ ok }) => !ok)
    const broken = failed.find(({ why }) => !why.startsWith('no freeze'))
    if (broken !== undefined) throw new Error(`seed ${broken.seed}: ${broken.why}`)
    return Promise.resolve([
      lower('month', `with a freeze, of ${days.length} simulated`, failed.length, 'days', {
        must: 0,
        aim: 0,
      }),
    ])
  },

  plug: (options) =>
    inSite('counter', async (site) => {
      const seconds = await plugs(site, 'host', options.quick ? 3 : 20, options)
      return [
        lower('plug', 'to the first tick, p95', quantile(seconds, 0.95), 's', { must: 20, aim: 13 }),
        lower('plug', 'to the first tick, median', quantile(seconds, 0.5), 's'),
        lower('plug', `lost of ${site.tally.newest.count}`, site.tally.lostWrites, 'writes', {
          must: 0,
          aim: 0,
        }),
      ]
    }),

  stall: (options) =>
    inSite('counter', async (site) => {
      const seconds = await plugs(site, 'standby', options.quick ? 2 : 10, options)
      return [
        lower('stall', 'when the standby dies, longest', Math.max(...seconds), 's', { must: 5, aim: 3 }),
      ]
    }),

  write: ({ print, quick }) =>
    inSite('commits', async (site) => {
      const alone: number[] = []
      const paired: number[] = []
      // Until each block is allocated.
      await site.counted(COMMITS_STEPS)
      for (let round = 0; round < (quick ? 1 : 3); round++) {
        alone.push(await writeMs(site))
        const { host } = await site.arm()
        await site.counted(COMMITS_STEPS)
        paired.push(await writeMs(site))
        print(`alone ${alone.at(-1)?.toFixed(2)} ms, paired ${paired.at(-1)?.toFixed(2)} ms`)
        await site.type(host, `vm set ${VM} --failover manual --yes`)
        await site.type(host, `vm protect ${VM} --none --yes`)
        await until('the copy to end', async () => (await site.view(host))?.copy === undefined)
      }
      const without = quantile(alone, 0.5)
      const withCopy = quantile(paired, 0.5)
      return [
        lower('write', 'flushed 4 KiB over that without a copy', withCopy / without, 'x', {
          must: 4,
          aim: 2.5,
        }),
        lower('write', 'without a copy', without, 'ms'),
      ]
    }),

  'catch-up': () =>
    inSite('commits', async (site) => {
      const { host, standby } = await site.arm()
      await site.counted(COMMITS_STEPS)
      await site.cable(standby, 'down')
      const first = site.tally.newest.count
      await site.counted(COMMITS_STEPS / 2)
      await site.type(host, `vm pause ${VM}`)
      site.tally.look()
      const changed = Math.min(COMMITS_STEPS, site.tally.newest.count - first) * COMMITS_PER_STEP * 4_096
      const before = await receivedBytes(site, standby)
      await site.cable(standby, 'up')
      await until(
        'the copy to catch up',
        async () => (await site.view(host))?.copy?.state === 'armed',
        120_000,
      )
      const ratio = ((await receivedBytes(site, standby)) - before) / changed
      return [
        lower('catch-up', `bytes received over the ${changed / MIB} MiB that changed`, ratio, 'x', {
          must: 1.5,
          aim: 1.1,
        }),
      ]
    }),
}

export const failover: Bench = async (options) => {
  if (options.only?.startsWith('leader') === true) return leader(options)
  if (process.getuid?.() !== 0)
    return { rows: [], note: 'it needs root, for namespaces and disks', impossible: true }
  const rows: Row[] = []
  for (const [name, measure] of Object.entries(CASES)) {
    if (!name.startsWith(options.only ?? '')) continue
    options.print(name)
    rows.push(...(await measure(options)))
  }
  if (options.full) rows.push(...(await leader(options)).rows)
  return {
    rows,
    note: 'Guests run under TCG. All hosts are on one machine, each with ext4 on a loop device.',
  }
}

async function inSite(guest: GuestKind, measure: (site: Site) => Promise<Row[]>): Promise<Row[]> {
  const site = await Site.open(guest)
  try {
    const rows = await measure(site)
    if (site.tally.faults.length > site.tally.lostWrites) throw new Error(site.tally.faults.join('; '))
    return rows
  } finally {
    await site.close()
  }
}

/** Both hosts merge the disk before each plug is pulled. @returns For each plug, the seconds without a tick. */
async function plugs(
  site: Site,
  role: 'host' | 'standby',
  count: number,
  { print }: Options,
): Promise<number[]> {
  const seconds: number[] = []
  for (let roles = await site.arm(); seconds.length < count; roles = await site.armed()) {
    await site.writePastMerge(roles)
    // Spread over the time between two renewals.
    await sleep((seconds.length / count) * LEASE_RENEW_MS)
    site.tally.longestGapMs()
    await site.pullPlug(roles[role])
    await site.counted(3)
    seconds.push(site.tally.longestGapMs() / 1_000)
    print(`${roles[role].name}: ${seconds.at(-1)?.toFixed(1)} s`)
    await site.boot(roles[role])
  }
  return seconds
}

async function writeMs(site: Site): Promise<number> {
  await site.counted()
  const first = site.tally.newest
  await sleep(WRITING_MS)
  await site.counted()
  const last = site.tally.newest
  return (last.atMs - first.atMs) / ((last.count - first.count) * COMMITS_PER_STEP)
}

const receivedBytes = async (site: Site, peer: Peer): Promise<number> =>
  Number(await site.inside(peer, 'cat /sys/class/net/eth0/statistics/rx_bytes'))

const quantile = (values: readonly number[], share: number): number =>
  values.toSorted((a, b) => a - b)[Math.ceil(share * values.length) - 1] ?? NaN
