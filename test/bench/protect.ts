/** Recovery points: what one costs, how old the one at another site is, and how long a restore takes. */
import { type Bench, type Row, lower } from './bench.ts'
import { measureBackup } from './protect/backup.ts'
import { office } from './protect/office.ts'
import { measurePause } from './protect/pause.ts'
import { replica } from './protect/replica.ts'
import { measureRound } from './protect/round.ts'

type Options = Parameters<Bench>[0]

const CASES: Readonly<Record<string, (options: Options) => Promise<Row[]>>> = {
  async round() {
    const { large, ratios } = await measureRound()
    const terms = { must: 1.2, aim: 1.05 }
    return [
      lower('round', 'bytes on the wire, 16 GiB over 1 GiB', ratios.wire, 'x', terms),
      lower('round', 'stored bytes, 16 GiB over 1 GiB', ratios.stored, 'x', terms),
      lower('round', 'CPU, 16 GiB over 1 GiB', ratios.cpu, 'x', terms),
      lower('round', 'CPU with 16 GiB', large.cpuMs, 'ms'),
    ]
  },
  async guest() {
    const { copyMs, idlePauseMs, longestPauseMs, pauseMs, restoreMs } = await measurePause()
    return [
      lower('guest', 'pause for a point', pauseMs / 1_000, 's', { must: 0.3, aim: 0.05 }),
      lower('guest', 'longest pause for a point', longestPauseMs / 1_000, 's'),
      lower('guest', 'pause without a point', idlePauseMs / 1_000, 's'),
      lower('guest', 'restore to the first tick', restoreMs / 1_000, 's', { must: 3, aim: 1 }),
      lower('guest', 'copy to the first tick', copyMs / 1_000, 's', { must: 3, aim: 1 }),
    ]
  },
  async backup({ quick }) {
    const { files, pages } = await measureBackup(quick ? { mib: 256 } : {})
    const ofSecond = (name: string, { bytesRatio, timeRatio }: typeof files): Row[] => [
      lower(name, 'second backup: time over the faster of restic and borg', timeRatio, 'x', {
        must: 0.2,
        aim: 0.05,
      }),
      lower(name, 'second backup: bytes over the smaller of theirs', bytesRatio, 'x', { must: 1, aim: 0.5 }),
    ]
    return [
      ...ofSecond('backup, files', files),
      lower('backup, files', '30 daily points over the first', files.daysRatio, 'x', { must: 1.5, aim: 1.3 }),
      ...ofSecond('backup, pages', pages),
      lower('backup, pages', '30 daily points over the first', pages.daysRatio, 'x', { aim: 2 }),
    ]
  },
  office: ({ print, quick }) => office(quick ? 6 : 20, print),
  replica: ({ print, quick }) => replica(quick ? 60 : 300, print),
}

export const protect: Bench = async (options) => {
  const rows: Row[] = []
  for (const [name, measure] of Object.entries(CASES)) {
    if (!name.startsWith(options.only ?? '')) continue
    options.print(name)
    rows.push(...(await measure(options)))
  }
  return {
    rows,
    note: 'Guests run under TCG. Only the case replica has a Debian server; it needs root and psql.',
  }
}
