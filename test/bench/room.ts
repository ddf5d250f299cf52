/** The room that a VM with incompressible data takes on ext4. `--full` gives it 20 GiB in the case `life`, and `--quick` 512 MiB in all. */
import { type Bench, lower, type Options, type Row, row } from './bench.ts'
import { Hosts, MIB } from './room/hosts.ts'
import { measureSpeed } from './room/speed.ts'

const AT_REST = { must: 1.25, aim: 1.05 }
const SHARES = [0.9, 0.85, 0.8]
const PAGES = 2_048
const PAGE_BYTES = 4_096

const CASES: Readonly<Record<string, (mib: number, options: Options) => Promise<Row[]>>> = {
  async life(mib, { print }) {
    await using hosts = await Hosts.open(mib, print)
    const rows: Row[] = []
    const atRest = async (what: string, name: string): Promise<void> =>
      void rows.push(lower('life', `room over data: ${what}`, await hosts.atRest(name), 'x', AT_REST))
    await hosts.create()
    await atRest('created', 'quay')
    await hosts.type('image delete data --yes')
    await hosts.rewrite()
    await hosts.type('vm snapshot create web one')
    await atRest('rewritten, with one point', 'quay')
    await hosts.type('vm protect web --rpo 0 --replica heron')
    await hosts.inSync()
    await atRest('at a standby', 'heron')
    const sent = await hosts.sentTo('heron', async () => {
      await hosts.cutPower()
      await hosts.inSync()
    })
    rows.push(
      lower('life', 'sent to the standby after a power cut, over data', sent / (mib * MIB), 'x', {
        must: 0.02,
        aim: 0.002,
      }),
    )
    await atRest('at the standby afterwards', 'heron')
    await hosts.type('vm protect web --none --yes')
    const before = await hosts.hashOfData('quay')
    // This machine then needs room for two copies, and not for three.
    await hosts.type('image prune --yes', 'heron')
    const moved = await hosts.sentTo('crane', () => hosts.type('vm move web --to crane'))
    rows.push(lower('life', 'sent by its move, over data', moved / (mib * MIB), 'x'))
    await atRest("at a move's destination", 'crane')
    if ((await hosts.hashOfData('crane')) !== before) throw new Error('the move has changed the data')
    return rows
  },

  async full(mib, { print }) {
    let best = 0
    for (const share of SHARES) {
      await using hosts = await Hosts.open(mib, print, mib / share)
      try {
        await hosts.create()
        await hosts.type('vm snapshot create web one')
        await hosts.type(`vm backup web --to ${hosts.outside} --plain`)
        await hosts.type('vm move web --to heron')
        best = share
        break
      } catch (error) {
        print(`${share} of its disk: ${String(error).slice(-400)}`)
      }
    }
    const metric = 'share of its disk: imported, snapshotted, backed up and moved'
    return [row({ case: 'full', metric, value: best, unit: 'x', better: 'higher', must: 0.8, aim: 0.9 })]
  },

  async scattered(mib, { print }) {
    await using hosts = await Hosts.open(mib, print)
    await hosts.create()
    await hosts.type('vm protect web --replica heron --rpo 30s')
    await hosts.replicated()
    for (const name of ['quay', 'heron']) await hosts.atRest(name)
    const pages = Math.min(PAGES, 4 * mib)
    const before = ['quay', 'heron'].map((name) => hosts.bytesOn(name, 'chunks'))
    const sent = await hosts.sentTo('heron', async () => {
      await hosts.scatter(pages)
      await hosts.replicated()
    })
    const [own = 0, held = 0] = ['quay', 'heron'].map(
      (name, at) => hosts.bytesOn(name, 'chunks') - (before[at] ?? 0),
    )
    const over = (what: string, bytes: number): Row =>
      lower('scattered', `${what}, over the writes of 4 KiB`, bytes / (pages * PAGE_BYTES), 'x', {
        must: 3,
        aim: 1.3,
      })
    return [
      over('stored at its host', own),
      over('stored at the holder of its replica', held),
      over('sent', sent),
    ]
  },

  async speed(mib, { print, quick }) {
    const ratios = await measureSpeed(mib, quick ? 20 : 120, print)
    return Object.entries(ratios).map(([what, value]) =>
      row({
        case: 'speed',
        metric: `${what}, over a plain qcow2 file's`,
        value,
        unit: 'x',
        better: 'higher',
        must: 0.8,
        aim: 1,
      }),
    )
  },
}

export const room: Bench = async (options) => {
  if (process.getuid?.() !== 0)
    return { rows: [], note: 'It needs root, for namespaces and loop devices.', impossible: true }
  const mib = options.quick ? 512 : 4_096
  const rows: Row[] = []
  for (const [name, measure] of Object.entries(CASES)) {
    if (!name.startsWith(options.only ?? '')) continue
    options.print(name)
    rows.push(...(await measure(options.full && name === 'life' ? 20 * 1_024 : mib, options)))
  }
  return { rows, note: 'Hosts of one site. The time of a second backup is in the benchmark protect.' }
}
