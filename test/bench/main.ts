/**
 * `npm run bench -- NAME [--json] [--quick | --full] [--case BEGINNING]`, `npm run bench -- list`. Progress goes to standard
 * error. With `--json` the last line of standard output is one object. Exit status: 0 figures printed, 2 usage, 3 the
 * benchmark cannot run here.
 */
import { execFileSync } from 'node:child_process'
import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import { type Bench, table } from './bench.ts'

/** Loaded on demand, so that a benchmark of memory does not include the code of others. */
const BENCHES: Readonly<Record<string, { readonly what: string; load(): Promise<Bench> }>> = {
  containers: {
    what: 'bytes of an image and its updates beside a pull of layers; start, memory and synced writes of a container',
    load: async () => (await import('./containers.ts')).containers,
  },
  disk: {
    what: "a database's commits on a VM with a replica every 30 s, through two merges, beside a plain qcow2 file; --case 300, 2000 or files",
    load: async () => (await import('./disk.ts')).disk,
  },
  early: {
    what: 'a server that boots while its disk crosses a slow link, beside stock QEMU; --gib 20; --case local,qemu,early,recorded,faults',
    load: async () => (await import('./early.ts')).early,
  },
  everyday: {
    what: 'operations from typing to the prompt, and the work that they leave, beside the plain tools; --case "moves large,pool"; --full: three runs',
    load: async () => (await import('./everyday.ts')).everyday,
  },
  failover: {
    what: 'an armed VM when a plug is pulled, and what its copy costs; --case leader: time without a leader',
    load: async () => (await import('./failover.ts')).failover,
  },
  fleet: {
    what: 'rollouts: losses under faults, how far a broken revision gets, a lost leader, a site that returns, bytes and downtime',
    load: async () => (await import('./fleet.ts')).fleet,
  },
  footprint: {
    what: 'an idle peer: time to ready, memory, CPU, writes to disk, time of a command; the disk that two years of history take',
    load: async () => (await import('./footprint.ts')).footprint,
  },
  hosts: {
    what: 'upgrades of Godwit by the fleet of hosts: visits after broken releases and power cuts, and bytes',
    load: async () => (await import('./hosts.ts')).hosts,
  },
  ingest: {
    what: 'import of real file-system data, raw and qcow2: speed and memory',
    load: async () => (await import('./ingest.ts')).ingest,
  },
  raft: {
    what: 'proposals through a Raft group of 3 and 5 voters, compared with etcd',
    load: async () => (await import('./raft.ts')).raft,
  },
  room: {
    what: 'what the data of a VM take on its hosts, how full it may make them, what points and a power cut cost; the speed of its disk',
    load: async () => (await import('./room.ts')).room,
  },
  scale: {
    what: 'a peer with 10 TiB of backups, 290,000 points, 100 guests, 10,000 VMs in its mesh, and for an hour: longest turn, memory',
    load: async () => (await import('./scale.ts')).scale,
  },
  'site-failover': {
    what: 'a VM that another site takes over: time, double runs, lost writes, traffic of its lease; --case real, simulated or lease',
    load: async () => (await import('./site-failover.ts')).siteFailover,
  },
  'sim-speed': {
    what: 'the simulated Raft cores: virtual time per CPU time, seeds per hour',
    load: async () => (await import('./sim-speed.ts')).simSpeed,
  },
  lossy: {
    what: 'one image over 50 Mbit/s and 100 ms that lose 0, 0.1 and 1 %, with BBR and with CUBIC, in namespaces',
    load: async () => (await import('./lossy.ts')).lossy,
  },
  migrate: {
    what: 'running guests to another host over a slow link, compared with stock QEMU: bytes, time, downtime',
    load: async () => (await import('./migrate.ts')).migrate,
  },
  network: {
    what: 'networks through NATs: what a client notices of a move, one stream beside Nebula, names, idle traffic',
    load: async () => (await import('./network.ts')).network,
  },
  placement: {
    what: 'the planner on public traces, beside hbal and a simple search; needs --data FOLDER',
    load: async () => (await import('./placement.ts')).placement,
  },
  protect: {
    what: 'recovery points: the cost of one, the age of a replica, backups beside restic and borg; --case office: 60 VMs at five shops',
    load: async () => (await import('./protect.ts')).protect,
  },
  partial: {
    what: 'a swarm with slow uplinks and 0 to 4 peers that have a part, over slow links in namespaces',
    load: async () => (await import('./swarm.ts')).partial,
  },
  swarm: {
    what: 'one source to 8 and 16 peers over slow links in namespaces: time over the fluid bound',
    load: async () => (await import('./swarm.ts')).swarm,
  },
  'swarm-dead': {
    what: 'the cost of one of two sources that stops silently',
    load: async () => (await import('./swarm-dead.ts')).swarmDead,
  },
  'swarm-sites': {
    what: 'one source to 3 sites of 4 peers: bytes over the uplink of each site',
    load: async () => (await import('./swarm.ts')).swarmSites,
  },
  'store-encryption': {
    what: 'frames written to the chunk store and read again, plain and encrypted',
    load: async () => (await import('./store-encryption.ts')).storeEncryption,
  },
  'store-scale': {
    what: 'the chunk store with 4 million chunks indexed: bytes of index, time to open, look-ups',
    load: async () => (await import('./store-scale.ts')).storeScale,
  },
  'transfer-bytes': {
    what: 'wire bytes of an image when similar ones are local, compared with casync, rsync and fixed chunks',
    load: async () => (await import('./transfer-bytes.ts')).transferBytes,
  },
  'transfer-loopback': {
    what: 'one seeder process to one leecher process, compared with webtorrent and bare TLS',
    load: async () => (await import('./transfer-loopback.ts')).transferLoopback,
  },
}

const started = performance.now()

async function main(): Promise<number> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      json: { type: 'boolean', default: false },
      quick: { type: 'boolean', default: false },
      full: { type: 'boolean', default: false },
      case: { type: 'string' },
      data: { type: 'string' },
      gib: { type: 'string' },
      judge: { type: 'string' },
    },
  })
  const [name = ''] = positionals
  if (name === 'list') {
    for (const [each, { what }] of Object.entries(BENCHES))
      process.stdout.write(`${each.padEnd(20)} ${what}\n`)
    return 0
  }
  const found = Object.hasOwn(BENCHES, name) ? BENCHES[name] : undefined
  if (found === undefined || positionals.length !== 1) {
    process.stderr.write(
      `usage: bench NAME [--json] [--quick | --full] [--case BEGINNING], or bench list; NAME is ${Object.keys(BENCHES).join(' | ')}\n`,
    )
    return 2
  }
  const print = (line: string): void =>
    void process.stderr.write(`${seconds().toFixed(1).padStart(6)} s  ${line}\n`)
  const bench = await found.load()
  const run = await bench({ ...values, only: values.case, print })
  if (run.rows.length === 0 && values.case !== undefined && run.impossible !== true) {
    process.stderr.write(`The benchmark ${name} has no case that begins with "${values.case}".\n`)
    return 2
  }
  const note = values.quick ? `quick run, not to be quoted; ${run.note}` : run.note
  if (values.json) {
    const { rows } = run
    const node = process.version.slice(1)
    const head = {
      bench: name,
      commit: commit(),
      node,
      cpus: availableParallelism(),
      seconds: seconds(),
      note,
    }
    process.stdout.write(`${JSON.stringify({ ...head, rows })}\n`)
  } else process.stdout.write(`${table(run.rows)}\n${note}\n`)
  return run.impossible === true ? 3 : 0
}

const seconds = (): number => Math.round((performance.now() - started) / 100) / 10

/** The measured commit, with `+` when the tree has uncommitted changes. */
function commit(): string {
  const git = (...args: string[]): string =>
    execFileSync('git', args, {
      cwd: import.meta.dirname,
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore'],
    }).trim()
  try {
    return git('rev-parse', '--short', 'HEAD') + (git('status', '--porcelain', '-uno') === '' ? '' : '+')
  } catch {
    return 'unknown'
  }
}

process.exitCode = await main()
