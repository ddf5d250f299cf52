/**
 * One seeder process, one leecher process, this machine's loopback, and random data: encrypted, verified, on disk and
 * synced. With the same file: webtorrent (plain TCP, SHA-1), and a bare TLS copy into a file as the limit.
 *
 * Time runs from the leecher's first request to its last sync, over existing connections. CPU is that of both ends.
 */
import { randomFillSync } from 'node:crypto'
import { mkdir, mkdtemp, open, rm, statfs } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { newPrivateKey, peerIdOf } from '../../protocols/libp2p/identity.ts'
import { type Bench, type Row, row } from './bench.ts'
import { Child, type Output } from './child.ts'

const MIB = 1024 ** 2
/** No copy takes longer, even at a tenth of the required speed. */
const TIMEOUT_MS = 600_000

type Figures = { readonly mibPerS: number; readonly cpuPerMib: number }
/**
 * Godwit on sockets of its own, and on libp2p's streams (docs/internals/decisions/0012-bulk-sockets.md); webtorrent in the order
 * of the file, its default, and rarest first, as in a swarm and as Godwit does.
 */
type Method = 'godwit' | 'godwit-streams' | 'bare-tls' | 'webtorrent' | 'webtorrent-rarest'

export const transferLoopback: Bench = async ({ quick, print }) => {
  const mib = quick ? 256 : 2_048
  const folder = await mkdtemp(join(tmpdir(), 'godwit-bench-'))
  try {
    const { bavail, bsize } = await statfs(folder)
    if (bavail * bsize < mib * MIB * 4)
      return { rows: [], note: `${folder} has less than ${mib * 4} MiB free`, impossible: true }
    const file = join(folder, 'data.raw')
    await writeRandom(file, mib)
    const results = new Map<Method, Figures | Error>()
    for (const method of [
      'bare-tls',
      'godwit',
      'godwit-streams',
      'webtorrent',
      'webtorrent-rarest',
    ] as const) {
      const figures = await copy(method, file, mib, folder, print).catch((error: unknown) => error as Error)
      print(
        figures instanceof Error
          ? `${method}: ${figures.message}`
          : `${method}: ${figures.mibPerS.toFixed(0)} MiB/s`,
      )
      results.set(method, figures)
    }
    return { rows: rowsOf(results, mib), note: `loopback, ${mib} MiB of random data, page cache warm` }
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

function rowsOf(results: ReadonlyMap<Method, Figures | Error>, mib: number): Row[] {
  const rows: Row[] = []
  const get = (method: Method): Figures | undefined => {
    const figures = results.get(method)
    return figures instanceof Error ? undefined : figures
  }
  const why = (method: Method): { why?: string } => {
    const figures = results.get(method)
    return figures instanceof Error ? { why: (figures.message.split('\n')[0] ?? '').slice(0, 200) } : {}
  }
  const name = (method: Method): string => `${mib} MiB random${method === 'godwit' ? '' : ` (${method})`}`
  for (const method of results.keys()) {
    const goal = method === 'godwit' ? { must: 200 } : {}
    const about = { case: name(method), ...why(method) }
    rows.push(
      row({
        ...about,
        metric: 'throughput_mib_s',
        value: get(method)?.mibPerS ?? null,
        unit: 'MiB/s',
        better: 'higher',
        ...goal,
      }),
    )
    rows.push(
      row({
        ...about,
        metric: 'cpu_s_per_mib',
        value: get(method)?.cpuPerMib ?? null,
        unit: 's/MiB',
        better: 'lower',
      }),
    )
  }
  const ratio = (to: Method): { value: number | null; why?: string } => {
    const [ours, theirs] = [get('godwit'), get(to)]
    if (ours === undefined) return { value: null, ...why('godwit') }
    return theirs === undefined ? { value: null, ...why(to) } : { value: ours.mibPerS / theirs.mibPerS }
  }
  const about = { case: name('godwit'), unit: 'ratio', better: 'higher' as const }
  rows.push(row({ ...about, metric: 'ratio_webtorrent', ...ratio('webtorrent'), must: 4 }))
  rows.push(row({ ...about, metric: 'ratio_webtorrent_rarest', ...ratio('webtorrent-rarest'), must: 4 }))
  rows.push(row({ ...about, metric: 'ratio_tls', ...ratio('bare-tls'), aim: 0.6 }))
  return rows
}

/** The flags of Godwit's launcher, which trade some speed for memory. */
const LEAN = ['--max-semi-space-size=2', '--no-sparkplug', '--no-maglev', '--heap-growing-percent=10']
const NODE_FLAGS: Readonly<Partial<Record<Method, readonly string[]>>> = {
  godwit: LEAN,
  'godwit-streams': LEAN,
}

/** The program of each end: `seed FILE FOLDER KEY OTHER HOW`, then `leech FOLDER HELLO KEY OTHER HOW`. */
const PROGRAMS: Readonly<Record<Method, string>> = {
  godwit: 'loopback/peer.ts',
  'godwit-streams': 'loopback/peer.ts',
  'bare-tls': 'loopback/tls.ts',
  webtorrent: 'loopback/torrent.ts',
  'webtorrent-rarest': 'loopback/torrent.ts',
}

/** The last argument of a program. */
const HOW: Readonly<Record<Method, string>> = {
  godwit: 'sockets',
  'godwit-streams': 'streams',
  'bare-tls': '',
  webtorrent: 'sequential',
  'webtorrent-rarest': 'rarest',
}

async function copy(
  method: Method,
  file: string,
  mib: number,
  folder: string,
  print: (line: string) => void,
): Promise<Figures> {
  const program = join(import.meta.dirname, PROGRAMS[method])
  const folders = [join(folder, `${method}-seed`), join(folder, `${method}-leech`)] as const
  for (const each of folders) await mkdir(each)
  const children: Child[] = []
  const start = (...args: string[]): Child => {
    const child = new Child(process.execPath, [...(NODE_FLAGS[method] ?? []), program, ...args])
    children.push(child)
    return child
  }
  try {
    print(`${method}: seeding`)
    const [seederKey, leecherKey] = [newPrivateKey(), newPrivateKey()]
    const seeder = start('seed', file, folders[0], hex(seederKey), peerIdOf(leecherKey), HOW[method])
    const hello = await seeder.next(TIMEOUT_MS)
    const leecher = start(
      'leech',
      folders[1],
      JSON.stringify(hello),
      hex(leecherKey),
      peerIdOf(seederKey),
      HOW[method],
    )
    const done = await leecher.next(TIMEOUT_MS)
    const seeded = await seeder.end()
    const cpu = number(done, 'cpu') + number(seeded, 'cpu')
    const bytes = number(done, 'bytes')
    if (bytes !== mib * MIB) throw new Error(`${method} brought ${bytes} bytes`)
    return {
      mibPerS: mib / (number(done, 'ms') / 1_000),
      cpuPerMib: cpu / mib,
    }
  } finally {
    for (const child of children) child.kill()
    for (const each of folders) await rm(each, { recursive: true, force: true })
  }
}

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')

function number(output: Output, name: string): number {
  const value = output[name]
  if (typeof value !== 'number') throw new Error(`no ${name} in ${JSON.stringify(output)}`)
  return value
}

async function writeRandom(path: string, mib: number): Promise<void> {
  const file = await open(path, 'w')
  try {
    const block = Buffer.alloc(MIB)
    for (let n = 0; n < mib; n++) await file.write(randomFillSync(block))
    // Otherwise the first copy would wait for the disk to write the file.
    await file.sync()
  } finally {
    await file.close()
  }
}
