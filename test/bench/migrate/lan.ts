/**
 * A guest with 2 GiB of used memory moves between two hosts of one site, where the link may be faster than the codec. Stock QEMU moves the
 * same guest in its best form (stock.ts). In the setting `TLS` it encrypts too, and each destination has the file of the image, as for
 * another VM; in `plain` it does not, and Godwit's destination has only the image's chunks. Guest, codecs and both ends share this machine's CPUs, so their time is reported too.
 */
import { join } from 'node:path'
import { type Lab, openLab } from '../../lab/lab.ts'
import { run } from '../../lab/namespaces.ts'
import { type Bench, type Row, row } from '../bench.ts'
import { countingGuest, fullServer, untilReady } from './guests.ts'
import { Ours } from './ours.ts'
import { openStock, type StockMove } from './stock.ts'

const MIB = 1024 ** 2
const RATES = [400, 1_000]
const SETTINGS = ['TLS', 'plain'] as const
const GOAL = { must: 1.15, aim: 0.9 }
/** Used memory of the guest. */
const USED_MIB = 2_048

export async function measureLan(
  folder: string,
  { quick, only = '', print }: Parameters<Bench>[0],
): Promise<Row[]> {
  const cases = SETTINGS.flatMap((setting) =>
    RATES.map((rateMbit) => ({
      name: `lan, ${rateMbit} Mbit/s, ${quick ? 'counting' : 'debian with 2 GiB in use'}, best, ${setting}`,
      host: `${setting.toLowerCase()}${rateMbit}`,
      isGoal: setting === 'TLS',
      rateMbit,
    })),
  ).filter(({ name }) => name.startsWith(only))
  if (cases.length === 0) return []
  const guest = await (quick ? countingGuest(folder, 'memory', { dataMiB: 8 }) : fullServer(USED_MIB))
  const usedMiB = Math.min(USED_MIB, guest.memoryMiB)
  const hosts = ['origin', ...cases.map(({ host }) => host)]
  const stockLab = await lanOf(['origin', 'hill'])
  const ourLab = await lanOf(hosts)
  const ours = await Ours.open(ourLab, hosts, 'origin')
  try {
    const vm = await ours.create('guest', guest, hosts.slice(1))
    // Each move goes to a host that has nothing of the VM.
    for (const { host, isGoal } of cases) if (isGoal) await ours.createBeside(vm, host)
    const stock = await openStock(guest, stockLab, join(folder, 'stock'))
    await untilReady(guest, ours.log(vm, 'origin'))
    print('lan: both guests are ready')
    await ours.pause(vm)
    const theirs: StockMove[] = []
    for (const { isGoal, name, rateMbit } of cases) {
      await stockLab.set({ rateMbit })
      theirs.push(await stock.move(isGoal ? 'best with TLS' : 'best'))
      print(`${name}: stock QEMU: ${theirs.at(-1)?.seconds.toFixed(1)} s`)
    }
    await stock.close()
    await ours.resume(vm)

    const rows: Row[] = []
    for (const [at, { host, isGoal, name, rateMbit }] of cases.entries()) {
      await ourLab.set({ rateMbit })
      const move = await ours.move(vm, [hosts[at] as string, host])
      print(`${name}: godwit: ${move.seconds.toFixed(1)} s; ${move.phases}`)
      const other = theirs[at] as StockMove
      if (move.memoryBytes === undefined) throw new Error('the guest was shut down for the move')
      const about = { case: name, better: 'lower' } as const
      const goal = isGoal && !quick && GOAL
      rows.push(
        row({
          ...about,
          metric: 'time_over_qemu',
          value: move.seconds / other.seconds,
          unit: 'ratio',
          ...goal,
        }),
        row({ ...about, metric: 'wire_over_qemu', value: move.wireBytes / other.wireBytes, unit: 'ratio' }),
        ...(
          [
            ['', move],
            ['qemu_', other],
          ] as const
        ).flatMap(([whose, { seconds, wireBytes, beats, cpuSeconds }]) => [
          row({ ...about, metric: `${whose}s`, value: seconds, unit: 's' }),
          row({ ...about, metric: `${whose}mib`, value: wireBytes / MIB, unit: 'MiB' }),
          row({ ...about, metric: `${whose}downtime_ms`, value: beats?.longestMs ?? null, unit: 'ms' }),
          row({ ...about, metric: `${whose}cpu_s_per_mib`, value: cpuSeconds / usedMiB, unit: 's/MiB' }),
        ]),
      )
    }
    return rows
  } finally {
    await ours.close()
    await stockLab.close()
  }
}

/** Hosts on one bridge, as a lab in which each is a site. The kernel limits what each sends: a link in user space would take a CPU. */
async function lanOf(hosts: readonly string[]): Promise<Lab> {
  const lab = await openLab({ sites: [{ name: 'lan', peers: hosts }], rateMbit: 1_000, rttMs: 0 })
  const on = (host: string, line: string): string => [...lab.exec('lan', host), line].join(' ')
  return {
    ...lab,
    exec: (host) => lab.exec('lan', host),
    address: (host) => lab.address('lan', host),
    async set({ rateMbit }) {
      const limit = `tc qdisc replace dev eth0 root tbf rate ${rateMbit}mbit burst 512kb latency 20ms`
      await run(hosts.map((host) => on(host, limit)))
    },
    async stats() {
      const sent = await run(hosts.map((host) => on(host, 'cat /sys/class/net/eth0/statistics/tx_bytes')))
      const bytes = sent.split('\n').reduce((sum, line) => sum + Number(line), 0)
      const none = { packets: 0, bytes: 0, dropped: 0 }
      return { origin: { out: { ...none, bytes }, in: none } }
    },
  }
}
