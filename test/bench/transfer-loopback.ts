/**
 * One seeder process, one leecher process, this machine's loopback, and random data: encrypted, verified, on disk and
 * synced. With the same file: webtorrent (plain TCP, SHA-1), and a bare TLS copy into a file as the limit.
 *
 * Time runs from the leecher's first request to its last sync, over existing connections. CPU is that of both ends.
 */
import { randomFillSync } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { mkdir, mkdtemp, open, rm, statfs } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { newPrivateKey, peerIdOf } from '../../protocols/libp2p/identity.ts'
import { released, SECOND } from '../upgrade/released.ts'
import { type Bench, type Row, row } from './bench.ts'
import { Child, type Output } from './child.ts'

const MIB = 1024 ** 2
/** No copy takes longer, even at a tenth of the required speed. */
const TIMEOUT_MS = 600_000

type Figures = { readonly mibPerS: number; readonly cpuPerMib: number }
type Way = {
  /** Of each end: `seed FILE FOLDER KEY OTHER HOW`, then `leech FOLDER HELLO KEY OTHER HOW`. */
  readonly program: string
  readonly how: string
  readonly flags?: readonly string[]
  readonly env?: NodeJS.ProcessEnv
  /** The release whose program runs. */
  readonly commit?: string
}

/** As its launcher starts a peer. */
const GODWIT = {
  program: 'peer.ts',
  flags: [
    '--max-semi-space-size=2',
    '--no-sparkplug',
    '--no-maglev',
    '--heap-growing-percent=10',
    '--no-parallel-scavenge',
  ],
  env: { MALLOC_ARENA_MAX: '2' },
}
const EARLIER = { program: 'peer.ts', flags: ['--max-semi-space-size=2'], commit: SECOND }

/**
 * Godwit on sockets of its own, and on libp2p's streams (docs/internals/decisions/0012-bulk-sockets.md); the same of the second release;
 * webtorrent in the order of the file, its default, and rarest first, as in a swarm and as Godwit does.
 */
const WAYS = {
  'bare-tls': { program: 'tls.ts', how: '' },
  godwit: { ...GODWIT, how: 'sockets' },
  'godwit-release': { ...EARLIER, how: 'sockets' },
  'godwit-streams': { ...GODWIT, how: 'streams' },
  'godwit-release-streams': { ...EARLIER, how: 'streams' },
  webtorrent: { program: 'torrent.ts', how: 'sequential' },
  'webtorrent-rarest': { program: 'torrent.ts', how: 'rarest' },
} satisfies Record<string, Way>
type Method = keyof typeof WAYS
/** `--case` selects among the other ways, so `--case bare-tls` runs only these two. */
const ALWAYS_RUN: readonly Method[] = ['bare-tls', 'godwit']

export const transferLoopback: Bench = async ({ only = '', quick, print }) => {
  const mib = quick ? 256 : 2_048
  const folder = await mkdtemp(join(tmpdir(), 'godwit-bench-'))
  try {
    const { bavail, bsize } = await statfs(folder)
    if (bavail * bsize < mib * MIB * 4)
      return { rows: [], note: `${folder} has less than ${mib * 4} MiB free`, impossible: true }
    const file = join(folder, 'data.raw')
    await writeRandom(file, mib)
    const results = new Map<Method, Figures | Error>()
    for (const method of Object.keys(WAYS) as Method[]) {
      if (!ALWAYS_RUN.includes(method) && !method.startsWith(only)) continue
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
  const hasSha = /\b(sha_ni|sha2)\b/.test(readFileSync('/proc/cpuinfo', 'utf8'))
  const ratios = [
    ['ratio_webtorrent', 'godwit', 'webtorrent', { must: 4 }],
    ['ratio_webtorrent_rarest', 'godwit', 'webtorrent-rarest', { must: 4 }],
    ['ratio_tls', 'godwit', 'bare-tls', hasSha ? { must: 0.8, aim: 0.95 } : { must: 0.45, aim: 0.6 }],
    ['ratio_release', 'godwit', 'godwit-release', { must: 1, aim: 1.3 }],
    ['ratio_release', 'godwit-streams', 'godwit-release-streams', { must: 1, aim: 1.3 }],
  ] as const
  for (const [metric, of, to, goal] of ratios) {
    if (!results.has(of) || !results.has(to)) continue
    const ours = get(of)
    const theirs = get(to)
    const value = ours && theirs ? ours.mibPerS / theirs.mibPerS : null
    rows.push(
      row({
        case: name(of),
        metric,
        value,
        unit: 'ratio',
        better: 'higher',
        ...why(of),
        ...why(to),
        ...goal,
      }),
    )
  }
  return rows
}

async function copy(
  method: Method,
  file: string,
  mib: number,
  folder: string,
  print: (line: string) => void,
): Promise<Figures> {
  const { commit, env, flags = [], how, program: own }: Way = WAYS[method]
  const program = join(commit ? join(released(commit), 'test/bench') : import.meta.dirname, 'loopback', own)
  const folders = [join(folder, `${method}-seed`), join(folder, `${method}-leech`)] as const
  for (const each of folders) await mkdir(each)
  const children: Child[] = []
  const start = (...args: string[]): Child => {
    const child = new Child(process.execPath, [...flags, program, ...args], { ...process.env, ...env })
    children.push(child)
    return child
  }
  try {
    print(`${method}: seeding`)
    const seederKey = newPrivateKey()
    const leecherKey = newPrivateKey()
    const seeder = start('seed', file, folders[0], hex(seederKey), peerIdOf(leecherKey), how)
    const hello = await seeder.next(TIMEOUT_MS)
    const leecher = start(
      'leech',
      folders[1],
      JSON.stringify(hello),
      hex(leecherKey),
      peerIdOf(seederKey),
      how,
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
