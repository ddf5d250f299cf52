/**
 * `npm run calibrate [-- libraries|mesh]`: compares the simulator with what it stands for. `libraries`: the real gossipsub and kad-dht
 * on virtual time, 256 peers. `mesh`: sixteen real peers over the lab's links; needs root, and a machine that does nothing else;
 * `--rtt MS` sets their round trip.
 * Exit status: 0 all within the limits, 1 something is not.
 */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import type { Compared } from './libp2p/libraries.ts'
import { type Figures, real, simulated } from './mesh.ts'

type Row = {
  readonly what: string
  readonly unit: string
  readonly real: number
  readonly twin: number
  readonly limit: number
}

const LATENCY_LIMIT = 0.1
const BYTES_LIMIT = 0.2
const SHARES = [0.5, 0.9, 0.99]
/** Below this a difference is the rounding of a few steps. */
const SAME_MS = 5
/**
 * Between sites. Simulated hosts take no CPU time, while sixteen real peers on a small machine delay each other by some tens of ms whenever
 * all have work. Over links much shorter than this, that delay is a large part of what is measured.
 */
const RTT_MS = 200
const FULL = { writes: 192, kills: 8, idleMs: 120_000 }
const QUICK = { writes: 48, kills: 3, idleMs: 30_000 }

const quantile = (values: readonly number[], share: number): number =>
  values.toSorted((a, b) => a - b)[Math.floor(share * (values.length - 1))] ?? Number.NaN

const latencies = (what: string, ours: readonly number[], twins: readonly number[]): Row[] =>
  SHARES.map((share) => ({
    what: `${what}, p${100 * share}`,
    unit: 'ms',
    real: quantile(ours, share),
    twin: quantile(twins, share),
    limit: LATENCY_LIMIT,
  }))

async function libraries(peers: number): Promise<Row[]> {
  const run = promisify(execFile)
  const { stdout } = await run(
    process.execPath,
    [join(import.meta.dirname, 'libp2p/libraries.ts'), String(peers)],
    {
      maxBuffer: 2 ** 26,
    },
  )
  const { gossip, lookup, search } = JSON.parse(stdout) as Compared
  return [
    ...latencies('gossip: a message reaches a subscriber', gossip.real.ms, gossip.twin.ms),
    {
      what: 'gossip: sent for each message and subscriber',
      unit: 'B',
      real: gossip.real.bytesPerMessage,
      twin: gossip.twin.bytesPerMessage,
      limit: BYTES_LIMIT,
    },
    ...latencies('DHT: the only provider is found', lookup.real.ms, lookup.twin.ms),
    ...latencies('DHT: a search for more than there are ends', search.real.ms, search.twin.ms),
  ]
}

function mesh(ours: Figures, twin: Figures): Row[] {
  return [
    ...latencies("a change to the mesh's log", ours.writeMs, twin.writeMs),
    ...latencies('a new leader takes changes, after a kill', ours.failoverMs, twin.failoverMs),
    {
      what: 'an idle mesh sends over all links',
      unit: 'B/s',
      real: ours.idleBytesPerSecond,
      twin: twin.idleBytesPerSecond,
      limit: BYTES_LIMIT,
    },
  ]
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    peers: { type: 'string', default: '256' },
    quick: { type: 'boolean', default: false },
    rtt: { type: 'string', default: String(RTT_MS) },
  },
})
const wants = (part: string): boolean => positionals.length === 0 || positionals.includes(part)
const sizes = { ...(values.quick ? QUICK : FULL), rttMs: Number(values.rtt) }
const rows = [
  ...(wants('libraries') ? await libraries(Number(values.peers)) : []),
  ...(wants('mesh') ? mesh(await real(sizes), await simulated(sizes, 1)) : []),
]
const isClose = ({ real: ours, twin, limit, unit }: Row): boolean =>
  Math.abs(twin - ours) <= Math.max(limit * ours, unit === 'ms' ? SAME_MS : 0)
for (const row of rows) {
  const difference = `${((100 * (row.twin - row.real)) / row.real).toFixed(0)} %`
  const cells = [row.real, row.twin].map((value) => `${value.toFixed(0)} ${row.unit}`.padStart(12)).join('')
  process.stdout.write(
    `${row.what.padEnd(54)}${cells}${difference.padStart(8)}${isClose(row) ? '' : `  more than ${100 * row.limit} %`}\n`,
  )
}
process.exitCode = rows.every(isClose) ? 0 : 1
