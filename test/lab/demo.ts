/**
 * `npm run demo`: the main use of Godwit from end to end, with real processes: three peers in two sites, and a real
 * guest that moves across a slow link and back, and survives a pulled plug after a merge of its disk. A second guest
 * keeps a connection through its move (demo-network.ts), and a third starts before its disk has crossed the link.
 * Everything that the demo starts ends with it, unless `--keep` is given. `--json` prints one line for programs at the
 * end.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { globSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { connect, createServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { BURST_MIB, ORDERS } from '../guest/boot-sector.ts'
import { buildGuestImage, type Heartbeat } from '../guest/guest.ts'
import type { JobView, StatusView, VmView } from '../../node/rpc/views.ts'
import { type Lab, openLab } from './lab.ts'
import { type Machine, openMachine } from './machine.ts'
import { watchMerges } from './merges.ts'
import { moveServer, prepareServer, startServer } from './demo-network.ts'
import { printed } from '../e2e/guests.ts'

const MIB = 1024 ** 2
const FORWARD = join(import.meta.dirname, 'forward.ts')
const LAUNCHER = join(import.meta.dirname, '../../node/godwit.js')
const LINK = { rateMbit: 50, rttMs: 40 }
/** Nothing in the demo takes longer. A step that does fails with its name. */
const STEP_MS = 60_000

type Peer = {
  name: string
  site: string
  folder: string
  config: string
  process: ChildProcess | undefined
  address: string
}
type Move = {
  vm: string
  from: string
  to: string
  mode: string
  logicalBytes: number
  dedupBytes: number
  wireBytes: number
  seconds: number
  standstillMs: number
}

const { values: options } = parseArgs({ options: { json: { type: 'boolean' }, keep: { type: 'boolean' } } })

const started = performance.now()
const report = (text: string): void => {
  const line = `${((performance.now() - started) / 1_000).toFixed(1).padStart(5)} s  ${text}\n`
  ;(options.json ? process.stderr : process.stdout).write(line)
}

class Demo {
  readonly folder = mkdtempSync(join(tmpdir(), 'godwit-demo-'))
  readonly peers: Peer[] = []
  lab: Lab | undefined
  /** By name. They end the routers and tunnels, which outlive peers. */
  readonly machines = new Map<string, Machine>()
  readonly #forwards: (() => void)[] = []

  /** Starts a peer on a data folder that init or join has made. */
  async up(peer: Peer): Promise<void> {
    const log = openSync(join(peer.folder, 'peer.log'), 'a')
    const [command, ...args] = [...this.#in(peer), process.execPath, LAUNCHER, '--config', peer.config, 'up']
    peer.process = spawn(command, args, { stdio: ['ignore', log, log] })
    await until(`${peer.site}/${peer.name} to be ready`, async () => {
      if (peer.process?.exitCode !== null)
        throw new Error(`${peer.name} ended; see ${join(peer.folder, 'peer.log')}`)
      return (await this.status(peer).catch(() => undefined))?.ready === true
    })
  }

  /** Runs one CLI command as an operator of that peer. @returns Its standard output. */
  async godwit(peer: Peer, args: readonly string[], input?: string): Promise<string> {
    const [command, ...rest] = [
      ...this.#in(peer),
      process.execPath,
      LAUNCHER,
      '--config',
      peer.config,
      ...args,
    ]
    return run(command as string, rest, input)
  }

  async items<T>(peer: Peer, args: readonly string[]): Promise<T[]> {
    return (JSON.parse(await this.godwit(peer, [...args, '-o', 'json'])) as { items: T[] }).items
  }

  async item<T>(peer: Peer, args: readonly string[]): Promise<T> {
    return (JSON.parse(await this.godwit(peer, [...args, '-o', 'json'])) as { item: T }).item
  }

  status(peer: Peer): Promise<StatusView> {
    return this.item<StatusView>(peer, ['status'])
  }

  /** The newest count that the guest printed on its present host. */
  async count(peer: Peer): Promise<number> {
    const lines = (await this.godwit(peer, ['vm', 'logs', 'counter', '--lines', '20'])).split('\n')
    const counts = lines.flatMap((line) => /count=(\d+)/.exec(line)?.[1] ?? []).map(Number)
    return counts.at(-1) ?? -1
  }

  async close(): Promise<void> {
    for (const peer of this.peers) {
      if (peer.process === undefined) continue
      await this.godwit(peer, ['vm', 'stop', 'counter', '--kill', '--timeout', '10s']).catch(() => {})
    }
    for (const peer of this.peers) await ended(peer.process)
    for (const forward of this.#forwards) forward()
    this.killUnder(this.folder)
    await Promise.all([...this.machines.values()].map((machine) => machine.close()))
    await this.lab?.close()
    rmSync(this.folder, { recursive: true, force: true })
  }

  /** Forwards the peer's status endpoint to an address of this host, because a browser runs in no namespace. */
  async page(peer: Peer): Promise<string> {
    const { http } = await this.status(peer)
    const prefix = this.#in(peer)
    if (prefix.length === 0) return http
    const socket = join(this.folder, 'page.sock')
    const [command, ...args] = [...prefix, process.execPath, FORWARD, socket, new URL(http).port]
    const inside = spawn(command, args, { stdio: 'ignore' })
    const server: Server = createServer((near) => {
      const far = connect(socket)
      near.pipe(far).pipe(near)
      for (const each of [near, far]) each.on('error', () => [near, far].forEach((end) => end.destroy()))
    })
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    this.#forwards.push(() => {
      server.close()
      inside.kill('SIGKILL')
    })
    return `http://127.0.0.1:${(server.address() as { port: number }).port}/`
  }

  /** Ends guests and copies without their peer. They were started here, under a folder of this demo. */
  killUnder(folder: string): void {
    for (const path of globSync('/proc/[0-9]*/cmdline')) {
      try {
        if (readFileSync(path, 'utf8').includes(`${folder}/`))
          process.kill(Number(path.split('/')[2]), 'SIGKILL')
      } catch {
        // It has ended by itself.
      }
    }
  }

  #in(peer: Peer): readonly string[] {
    return this.machines.get(peer.name)?.prefix ?? this.lab?.exec(peer.site, peer.name) ?? []
  }
}

async function main(demo: Demo): Promise<object> {
  const lab = await openLab({
    sites: [
      { name: 'harbour', peers: ['quay', 'mole', 'client'] },
      { name: 'hill', peers: ['mast'] },
    ],
    ...LINK,
  })
  demo.lab = lab
  report(`two sites, harbour (quay, mole) and hill (mast); link: ${describeLink(lab)}`)
  for (const [index, [site, name]] of [
    ['harbour', 'quay'],
    ['harbour', 'mole'],
    ['hill', 'mast'],
  ].entries()) {
    demo.peers.push(makePeer(demo, site as string, name as string, index))
  }
  const [quay, mole, mast] = demo.peers as [Peer, Peer, Peer]
  const linux = await prepareServer(lab, report)
  for (const { name, site } of linux === undefined
    ? []
    : [...demo.peers, { name: 'client', site: 'harbour' }])
    demo.machines.set(name, await openMachine(name, lab.exec(site, name).at(-1) ?? '', '127.0.0.1'))
  const atQuay = (...args: string[]): Promise<string> => demo.godwit(quay, args)

  await demo.godwit(quay, ['init', '--site', 'harbour'])
  await demo.up(quay)
  for (const peer of [mole, mast]) {
    const { token } = await demo.item<{ token: string }>(quay, [
      'token',
      'create',
      '--trusted',
      '--expiry',
      '10m',
    ])
    await demo.godwit(peer, ['join', '--site', peer.site], token)
    await demo.up(peer)
    report(`${peer.site}/${peer.name} joined with a single-use token`)
  }
  await until('all peers to see each other', async () => {
    const seen = await Promise.all(demo.peers.map((peer) => demo.status(peer)))
    return seen.every(({ peersAlive }) => peersAlive === 3)
  })
  report('one mesh of three peers, all connected')
  print(await demo.godwit(mast, ['peer', 'list']))

  if (linux !== undefined) await startServer(atQuay, linux, report)
  const image = join(demo.folder, 'counter.raw')
  await buildGuestImage(image, { bytes: 256 * MIB, randomBytes: 32 * MIB, seed: 7, obeys: true })
  await demo.godwit(quay, ['image', 'import', 'counter', image])
  report('imported a 256 MiB disk that holds 32 MiB of data')
  await demo.godwit(quay, ['vm', 'create', 'counter', '--image', 'counter', '--memory', '64MiB'])
  const vm = await running(demo, quay, 'harbour')
  const { driver } = await demo.status(quay)
  report(`VM counter runs on harbour/${vm.host} (${driver})`)
  await until('the guest to count', async () => (await demo.count(quay)) > 3)

  const counterBefore = await demo.count(quay)
  const there = await move(demo, quay, 'hill')
  await running(demo, mast, 'hill')
  const counterThere = await counted(demo, mast, counterBefore)
  const how = there.mode === 'live' ? 'ran on meanwhile' : 'continued from its disk'
  report(`the guest ${how}: ${counterBefore} before the move, ${counterThere} after`)

  // Back to its first host: a neighbour would also be a good place, and would fetch everything over the LAN.
  const back = await move(demo, mast, `harbour/${vm.host}`)
  await running(demo, quay, 'harbour')
  const counterAfter = await counted(demo, quay, counterThere)
  report(`moved back: ${counterThere} before the move, ${counterAfter} after`)
  report(
    `the move back sent ${((100 * back.wireBytes) / there.wireBytes).toFixed(2)} % of the first move's bytes`,
  )

  const client = demo.machines.get('client')
  const connection = client === undefined ? null : await moveServer(atQuay, client, quay.address, report)

  const early = await startEarly(demo, quay, mast)

  const [lost, survivor] = vm.host === 'quay' ? [quay, mole] : [mole, quay]
  const failover = await pullPlug(demo, lost, survivor)

  const prefix = lab.exec('harbour', survivor.name).join(' ')
  report(`status page of harbour/${survivor.name}: ${await demo.page(survivor)}`)
  const godwit = `${prefix === '' ? '' : `${prefix} `}node/godwit.js --config ${survivor.config}`
  print(
    [
      '',
      'Five commands to try (after npm run demo -- --keep):',
      '  status',
      '  peer list -o wide',
      '  vm list',
      '  vm logs counter --lines 5',
      '  vm move counter --to hill',
    ]
      .map((line) => (line.startsWith('  ') ? `  ${godwit} ${line.trim()}` : line))
      .join('\n'),
  )
  const ok =
    counterThere >= counterBefore &&
    counterAfter >= counterThere &&
    back.wireBytes <= 0.05 * there.wireBytes &&
    early.tickSeconds < early.completeSeconds &&
    failover.lostWrites === 0
  return {
    ok,
    driver,
    link: lab.link,
    moves: [there, back],
    counterBefore,
    counterAfter,
    connection,
    early,
    failover,
  }
}

/** Starts a VM at the site of `host` on an image that only `holder` has, and waits until the VM is complete. */
async function startEarly(
  demo: Demo,
  holder: Peer,
  host: Peer,
): Promise<{ tickSeconds: number; completeSeconds: number }> {
  const image = join(demo.folder, 'archive.raw')
  await buildGuestImage(image, { bytes: 256 * MIB, randomBytes: 64 * MIB, seed: 8 })
  await demo.godwit(holder, ['image', 'import', 'archive', image])
  const begun = performance.now()
  const seconds = (): number => Math.round(performance.now() - begun) / 1_000
  const options = ['--image', 'archive', '--memory', '64MiB', '--site', host.site, '--early']
  const { id } = await demo.item<VmView>(host, ['vm', 'create', 'archive', ...options])
  await until('the early guest to count', () => Promise.resolve(printed(host, id).length > 0))
  const tickSeconds = seconds()
  report(`VM archive has started early at ${host.site}, and counts after ${tickSeconds.toFixed(1)} s`)
  print(await demo.godwit(host, ['vm', 'list']))
  await demo.godwit(host, ['wait', 'archive', '--for', 'complete', '--timeout', '60s'])
  const completeSeconds = seconds()
  report(`its 64 MiB of data have arrived after ${completeSeconds.toFixed(1)} s`)
  await demo.godwit(host, ['vm', 'stop', 'archive', '--kill'])
  return { tickSeconds, completeSeconds }
}

/** Arms the VM, lets it write past a merge, and ends all processes of its host at once. */
async function pullPlug(
  demo: Demo,
  lost: Peer,
  survivor: Peer,
): Promise<{ seconds: number; lostWrites: number }> {
  await demo.godwit(lost, ['site', 'witness', 'harbour', 'hill/mast'])
  await demo.godwit(lost, ['vm', 'protect', 'counter', '--rpo', '0', '--failover', 'automatic'])
  const { id } = await armed(demo, lost)
  report(`counter is armed: each write is on ${lost.name} and ${survivor.name}, and mast is their witness`)
  await writePastMerge(demo, id, lost, survivor)
  await armed(demo, lost)
  const begun = performance.now()
  lost.process?.kill('SIGKILL')
  lost.process = undefined
  demo.killUnder(lost.folder)
  await demo.machines.get(lost.name)?.powerCut()
  report(`pulled the plug of ${lost.name}`)
  const said = ({ folder }: Peer): Heartbeat[] => printed({ folder }, id)
  const earlier = said(survivor).length
  await until(`the guest to count on ${survivor.name}`, () =>
    Promise.resolve(said(survivor).length > earlier + 1),
  )
  const seconds = Math.round(performance.now() - begun) / 1_000
  const last = said(lost).at(-1)?.count ?? 0
  const first = said(survivor)[earlier]?.count ?? 0
  report(
    `it runs on ${survivor.name} after ${seconds.toFixed(1)} s: its last count was ${last}, and it found ${first}`,
  )
  print(await demo.godwit(survivor, ['status']).catch((error: Error) => error.message))
  return { seconds, lostWrites: Math.max(0, last - first) }
}

async function armed(demo: Demo, host: Peer): Promise<VmView> {
  let vm: VmView | undefined
  await until('the VM to be armed', async () => {
    vm = (await demo.items<VmView>(host, ['vm', 'list'])).find(({ name }) => name === 'counter')
    return vm?.copy?.state === 'armed'
  }).catch((error: Error) => {
    throw new Error(`${error.message}; its copy is ${vm?.copy?.state}: ${vm?.copy?.why}`)
  })
  return vm as VmView
}

/** A server's standby has nearly always merged its disk, and then holds other files than a new standby does. */
async function writePastMerge(demo: Demo, vm: string, host: Peer, standby: Peer): Promise<void> {
  const unmerged = await watchMerges(vm, [host, standby])
  await demo.godwit(host, ['vm', 'console', 'counter'], ORDERS.write)
  report(`the guest writes ${BURST_MIB} MiB`)
  await until(
    `${host.name} and ${standby.name} to merge the disk`,
    async () => (await unmerged()).length === 0,
  )
  report(`${host.name} and ${standby.name} have each merged these writes into the base of the disk`)
}

function makePeer(demo: Demo, site: string, name: string, index: number): Peer {
  const folder = join(demo.folder, name)
  const address = demo.lab?.address(site, name) ?? '127.0.0.1'
  const own = demo.lab !== undefined && demo.lab.link !== 'loopback'
  const port = own ? 4710 : 4710 + 10 * (index + 1)
  const config = join(demo.folder, `${name}.yaml`)
  writeFileSync(
    config,
    [
      `dataDir: ${folder}`,
      `markDir: ${join(demo.folder, 'marks')}`,
      `name: ${name}`,
      `listen: [/ip4/${address}/tcp/${port}]`,
      `http: { listen: '127.0.0.1:${own ? 4780 : 4780 + index + 1}', tokens: off }`,
      'capacity: { cpus: 2, memoryMiB: 1024, diskGiB: 8 }',
      '',
    ].join('\n'),
  )
  return { name, site, folder, config, process: undefined, address }
}

/** `vm move`, as an operator types it. Prints the progress, and returns the figures. */
async function move(demo: Demo, from: Peer, to: string): Promise<Move> {
  const begun = performance.now()
  const [command, ...args] = [
    ...(demo.lab?.exec(from.site, from.name) ?? []),
    process.execPath,
    LAUNCHER,
    '--config',
    from.config,
  ]
  const text = await run(
    command,
    [...args, 'vm', 'move', 'counter', '--to', to, '-o', 'json'],
    undefined,
    (line) => report(`  ${line}`),
  )
  const job = (JSON.parse(text) as { item: JobView }).item
  const seconds = Math.round(performance.now() - begun) / 1_000
  const mib = (bytes: number): string =>
    bytes < MIB / 10 ? `${(bytes / 1024).toFixed(1)} KiB` : `${(bytes / MIB).toFixed(2)} MiB`
  report(
    `moved to ${to} in ${seconds.toFixed(1)} s: ${mib(job.logicalBytes)} of disk, ${mib(job.dedupBytes)} after dedup, ` +
      `${mib(job.compressedBytes)} compressed, ${mib(job.wireBytes)} on the wire; downtime ${job.standstillMs} ms`,
  )
  const { logicalBytes, dedupBytes, wireBytes } = job
  return {
    vm: 'counter',
    from: from.site,
    to,
    mode: job.result['mode'] ?? 'cold',
    logicalBytes,
    dedupBytes,
    wireBytes,
    seconds,
    standstillMs: job.standstillMs ?? -1,
  }
}

async function running(demo: Demo, peer: Peer, site: string): Promise<VmView> {
  let found: VmView | undefined
  await until(`the VM to run at ${site}`, async () => {
    found = (await demo.items<VmView>(peer, ['vm', 'list'])).find(
      (vm) => vm.name === 'counter' && vm.site === site,
    )
    if (found?.state === 'failed') throw new Error(`the VM failed: ${found.why}`)
    return found?.state === 'running'
  })
  return found as VmView
}

/** The first count after `before` that the guest prints here. */
async function counted(demo: Demo, peer: Peer, before: number): Promise<number> {
  let count = -1
  await until('the guest to count on', async () => {
    count = await demo.count(peer)
    return count > before
  })
  return count
}

async function until(what: string, holds: () => Promise<boolean>): Promise<void> {
  const end = performance.now() + STEP_MS
  while (!(await holds())) {
    if (performance.now() > end) throw new Error(`waited ${STEP_MS / 1_000} s for ${what}`)
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
}

/** Runs one command to its end. @returns Its standard output. @throws Error with its messages. */
function run(
  command: string,
  args: readonly string[],
  input?: string,
  onError?: (line: string) => void,
): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'pipe'] })
    let out = ''
    let err = ''
    child.stdout.setEncoding('utf8').on('data', (text: string) => (out += text))
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      err += text
      for (const line of text.split('\n')) if (line.trim() !== '') onError?.(line.trim())
    })
    child.on('error', reject)
    child.on('close', (code) =>
      code === 0
        ? resolve(out)
        : reject(new Error(`${args.slice(1).join(' ')}: exit ${code}: ${err.trim()}`)),
    )
    child.stdin.end(input ?? '')
  })
}

/** Ends a peer that this demo started: by SIGTERM, and by force when that fails. */
function ended(child: ChildProcess | undefined): Promise<void> {
  if (child === undefined || child.exitCode !== null || child.signalCode !== null) return Promise.resolve()
  return new Promise((resolve) => {
    const force = setTimeout(() => child.kill('SIGKILL'), 10_000)
    child.once('close', () => {
      clearTimeout(force)
      resolve()
    })
    child.kill('SIGTERM')
  })
}

const describeLink = ({ link }: Lab): string =>
  link === 'loopback'
    ? 'loopback (not root: no namespaces)'
    : `${LINK.rateMbit} Mbit/s, ${LINK.rttMs} ms round trip (${link})`

const print = (text: string): void =>
  void (options.json ? process.stderr : process.stdout).write(`${text.trimEnd()}\n`)

const demo = new Demo()
let interrupted = false
for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.on(signal, () => {
    if (interrupted) return
    interrupted = true
    void demo.close().finally(() => process.exit(130))
  })
}

try {
  const result = await main(demo)
  report(`done in ${((performance.now() - started) / 1_000).toFixed(1)} s`)
  if (options.keep) {
    report(`kept running until Ctrl-C; data in ${demo.folder}`)
    await new Promise(() => setInterval(() => {}, 60_000))
  }
  await demo.close()
  if (options.json) process.stdout.write(`${JSON.stringify(result)}\n`)
  process.exitCode = (result as { ok: boolean }).ok ? 0 : 1
} catch (error) {
  if (!interrupted) {
    process.stderr.write(`demo: ${error instanceof Error ? error.message : String(error)}\n`)
    process.exitCode = 1
    await demo.close()
  }
}
