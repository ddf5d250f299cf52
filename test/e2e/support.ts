/**
 * A mesh of real processes for the tests of this folder: peers on loopback with ports and folders of their own, commands
 * as an operator types them, and waits with deadlines. Whatever a mesh started is gone when it is closed: peers, the
 * keepers and guests that outlive them, and the folder.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import {
  closeSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { createServer, isIP } from 'node:net'
import { availableParallelism, loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connectControl } from '../../node/endpoints/control/client.ts'
import type { ErrorEnvelope } from '../../node/endpoints/control/envelope.ts'
import type { Method } from '../../node/rpc/operations.ts'
import { removeGroup } from '../../node/drivers/common/control-group.ts'
import {
  type MachineFolder,
  machineFolder,
  type Processes,
  readProcesses,
  readRecord,
} from '../../node/drivers/common/machine-folder.ts'
import { textOf } from '../../node/base/files.ts'
import { isAlive, signalProcess } from '../../node/base/processes.ts'
import { VERSION } from '../../node/base/version.ts'
import type { StatusView } from '../../node/rpc/views.ts'
import { failed, type Outcome } from '../../protocols/outcome.ts'

export const LAUNCHER = join(import.meta.dirname, '../../node/godwit.js')
/** GODWIT_BENCH_LAUNCHER names the godwit.js of a package for benchmarks. In a checkout each command first looks for changed sources. */
export const MEASURED_LAUNCHER = process.env['GODWIT_BENCH_LAUNCHER'] ?? LAUNCHER
/** The folder of a `skopeo` that keeps peers from public registries, which `run` asks for an image that the mesh lacks. */
export const GUARDS = join(import.meta.dirname, '../lab/guards')
/** node/godwit.js adds this to `up` by itself; test/faults/launcher.mjs does not. */
const LEAN = ['--max-semi-space-size=2']
/** What waits for a step of a mesh: many times what it takes on an idle machine. The long tier may run beside other work for hours. */
const STEP_MS = process.env['GODWIT_LONG'] === undefined ? 30_000 : 120_000
/** A command that takes longer hangs. */
const COMMAND_MS = 60_000
const POLL_MS = 40
/** Questions have shorter timeouts. What takes longer is a machine that was suspended. */
const LOOK_MS_MAX = 10_000
/** Beyond it a test that hangs would hold up the rest for too long. */
const RIVALS_MAX = 8
/** Below the ports that Linux gives to outgoing connections. */
const PORTS = { first: 20_000, last: 32_000 }

export type Peer = {
  readonly name: string
  readonly site: string
  readonly folder: string
  readonly config: string
  /** Of peers, of newcomers, of the status endpoint. */
  readonly ports: { readonly listen: number; readonly join: number; readonly http: number }
  /** What goes before each of its commands: its namespace. */
  readonly prefix: readonly string[]
  /** Of the version that it runs, and that its commands are of. */
  launcher: string
  /** Absent: the Node of this process. */
  node?: string
  process: ChildProcess | undefined
}

export type PeerOptions = {
  /** Their folders are made in `<data folder>-pools`. */
  readonly pools?: readonly string[]
  readonly cpus?: number
  readonly memoryMiB?: number
  readonly diskGiB?: number
  readonly driver?: 'auto' | 'tcg' | 'none'
  readonly folder?: string
  readonly markDir?: string
  /** What it listens on, IPv4 or IPv6. */
  readonly address?: string | readonly string[]
  /** A port that others know already. */
  readonly listen?: number
  readonly prefix?: readonly string[]
  readonly launcher?: string
  /** Opens a port for operators at other machines, which versions before them do not know. */
  readonly operators?: true
}

export type Ran = {
  readonly code: number
  readonly out: string
  readonly err: string
  /** What -o json wrote on stderr. */
  readonly error: ErrorEnvelope | undefined
}

export type RunOptions = {
  readonly input?: string | Uint8Array
  /** In place of `input`: `onStart` writes to it, and ends it. */
  readonly isInputOpen?: true
  readonly env?: Readonly<Record<string, string>>
  readonly onStart?: (child: ChildProcess) => void
  /** For a command that waits for others. */
  readonly limitMs?: number
}

export class Mesh {
  #folder: string | undefined
  readonly peers: Peer[] = []
  readonly #children = new Set<ChildProcess>()

  /** Made when it is first asked for: a file of which all tests are skipped never closes its mesh. */
  get folder(): string {
    return (this.#folder ??= mkdtempSync(join(tmpdir(), 'godwit-e2e-')))
  }

  /** A peer that has a configuration and nothing else yet. */
  async peer(name: string, site: string, options: PeerOptions = {}): Promise<Peer> {
    const { address = '127.0.0.1', cpus = 8, driver = 'none', memoryMiB = 512, diskGiB = 64 } = options
    const { launcher = LAUNCHER, prefix = [] } = options
    const folder = options.folder ?? join(this.folder, name)
    const { pools = [] } = options
    for (const pool of pools) mkdirSync(`${folder}-pools/${pool}`, { recursive: true })
    const config = join(this.folder, `${name}.yaml`)
    const [listen, joinListener, http, operators] = await freePorts(4)
    const ports = { listen: options.listen ?? listen ?? 0, join: joinListener ?? 0, http: http ?? 0 }
    const on = (port = 0): string =>
      `[${[address]
        .flat()
        .map((each) => `/ip${isIP(each)}/${each}/tcp/${port}`)
        .join(', ')}]`
    writeFileSync(
      config,
      [
        `dataDir: ${folder}`,
        `markDir: ${options.markDir ?? join(this.folder, 'marks')}`,
        `name: ${name}`,
        `listen: ${on(ports.listen)}`,
        `joinListen: ${on(ports.join)}`,
        `http: { listen: '127.0.0.1:${ports.http}' }`,
        // Two ports higher may be another's.
        `bulkListen: ${on()}`,
        ...(options.operators ? [`operatorListen: ${on(operators)}`] : []),
        ...(pools.length > 0
          ? [`pools: { ${pools.map((pool) => `${pool}: ${folder}-pools/${pool}`).join(', ')} }`]
          : []),
        'mdns: false',
        `driver: ${driver}`,
        `capacity: { cpus: ${cpus}, memoryMiB: ${memoryMiB}, diskGiB: ${diskGiB} }`,
        '',
      ].join('\n'),
    )
    const peer: Peer = { name, site, folder, config, ports, prefix, launcher, process: undefined }
    this.peers.push(peer)
    return peer
  }

  /** The first peer founds the mesh, the others join it; all are up and see each other. */
  async form(...peers: Peer[]): Promise<void> {
    const [first, ...others] = peers as [Peer, ...Peer[]]
    must(await this.godwit(first, ['init', '--site', first.site]))
    await this.up(first)
    for (const peer of others) {
      let token = ''
      // It is refused until the first entry of the mesh is committed.
      await until('a token', async () => {
        const order = { expiryMs: 600_000 }
        let made = await this.try<{ token: string }>(first, 'token.create', { ...order, limited: false })
        // The releases before 0.2.0 know no limited sites, and refuse the parameter.
        if (!made.ok && first.launcher !== LAUNCHER && made.failure.code === 'USAGE')
          made = await this.try(first, 'token.create', order)
        if (made.ok) ({ token } = made.value)
        return made.ok
      })
      must(await this.godwit(peer, ['join', '--site', peer.site], { input: token }))
    }
    await Promise.all(others.map((peer) => this.up(peer)))
    await until('all peers to see each other', async () => {
      const seen = await Promise.all(peers.map((peer) => this.ask<StatusView>(peer, 'status')))
      return seen.every(({ peersAlive }) => peersAlive === peers.length)
    })
  }

  /** Runs a peer whose folder was prepared, until it is ready. */
  up(peer: Peer): Promise<void> {
    return this.#start(peer, ({ ready }) => ready)
  }

  /** The same, until it answers: one whose folder is refused does no more. */
  open(peer: Peer): Promise<void> {
    return this.#start(peer, () => true)
  }

  /** Starts its process, and asks it nothing. */
  launch(peer: Peer): void {
    const log = openSync(logOf(peer), 'a')
    peer.process = this.#spawn([...command(peer, LEAN), 'up'], ['ignore', log, log])
    closeSync(log)
  }

  async #start(peer: Peer, isUp: (status: StatusView) => boolean): Promise<void> {
    this.launch(peer)
    await until(`${peer.name} to be up`, async () => {
      const { process } = peer
      if (process === undefined || hasEnded(process))
        throw new Error(
          `${peer.name} ended with ${process?.exitCode}: ${readFileSync(logOf(peer), 'utf8').slice(-2_000)}`,
        )
      const status = await this.try<StatusView>(peer, 'status')
      return status.ok && isUp(status.value)
    })
  }

  /** `kill -9`, and what it leaves. */
  kill(peer: Peer): Promise<void> {
    return this.end(peer, 'SIGKILL')
  }

  /** Sends the signal and waits until the peer is gone. */
  async end(peer: Peer, signal: NodeJS.Signals): Promise<void> {
    const { process } = peer
    if (process === undefined) return
    await stopped(process, signal)
    peer.process = undefined
  }

  /** Stops a peer of a released version, and starts this version on its folder. */
  async upgrade(peer: Peer): Promise<void> {
    await this.end(peer, 'SIGTERM')
    peer.launcher = LAUNCHER
    await this.up(peer)
  }

  /** Stops all peers, and starts this version on their folders, as an upgrade from before the last release goes. Guests run on. */
  async upgradeAll(): Promise<void> {
    await Promise.all(this.peers.map((peer) => this.end(peer, 'SIGTERM')))
    await Promise.all(this.peers.map((peer) => this.upgrade(peer)))
  }

  /** One command as an operator of that peer types it. */
  async godwit(peer: Peer, args: readonly string[], options: RunOptions = {}): Promise<Ran> {
    const { env, input, limitMs = COMMAND_MS, onStart } = options
    // The keys that a command makes must not pile up in the home folder of whoever runs the tests.
    const home = env?.['HOME'] === undefined && { XDG_CONFIG_HOME: join(this.folder, 'config') }
    const child = this.#spawn([...command(peer), ...args], 'pipe', { ...process.env, ...home, ...env })
    let out = ''
    let err = ''
    child.stdout?.setEncoding('utf8').on('data', (text: string) => (out += text))
    child.stderr?.setEncoding('utf8').on('data', (text: string) => (err += text))
    child.stdin?.on('error', () => {})
    if (options.isInputOpen === undefined) child.stdin?.end(input ?? '')
    onStart?.(child)
    const timer = setTimeout(() => child.kill('SIGKILL'), limitMs * Math.max(1, rivals()))
    const code = await new Promise<number>((resolve) =>
      child.once('close', (exit, signal) => resolve(exit ?? (signal === 'SIGKILL' ? 137 : 128))),
    )
    clearTimeout(timer)
    const last = err.trim().split('\n').at(-1) ?? ''
    const error = last.startsWith('{') ? (JSON.parse(last) as ErrorEnvelope) : undefined
    return { code, out, err, error }
  }

  /** A question to a peer over its control socket, as a command would ask it. */
  async try<T>(peer: Peer, method: Method, params: object = {}, timeoutMs = COMMAND_MS): Promise<Outcome<T>> {
    const client = await connectControl(join(peer.folder, 'control.sock'), VERSION)
    if (!client.ok) return failed(client.failure)
    try {
      const outcome = await client.value.ask(method, params, timeoutMs)
      return outcome.ok ? { ok: true, value: outcome.value.value as T } : outcome
    } finally {
      client.value.close()
    }
  }

  async ask<T>(peer: Peer, method: Method, params: object = {}): Promise<T> {
    const outcome = await this.try<T>(peer, method, params)
    if (!outcome.ok) throw new Error(`${peer.name} ${method}: ${JSON.stringify(outcome.failure)}`)
    return outcome.value
  }

  /** Ends what this mesh started; `before` the folder goes. */
  async close(before: () => Promise<void> = () => Promise.resolve()): Promise<void> {
    await Promise.all([...this.#children].map((child) => stopped(child, 'SIGKILL')))
    for (const peer of this.peers) await killGuests(peer)
    await until('guests to be gone', async () => {
      const left = (await Promise.all(this.peers.map(({ folder }) => machinesIn(folder)))).flat()
      return !(
        await Promise.all(left.flatMap(({ keeper, guest }) => [isAlive(keeper), isAlive(guest)]))
      ).includes(true)
    })
    // A keeper that was killed leaves its control group, and a peer that was cannot remove it.
    await Promise.all(
      this.peers.flatMap(({ folder }) => groupsIn(folder)).map((group) => group.then(removeGroup)),
    )
    for (const each of this.peers.flatMap(({ folder }) => foldersIn(folder, 'containers'))) {
      const record = await readRecord(each)
      if (record !== undefined)
        await (await import('../../node/drivers/container/start.ts')).clearAway(each, record)
    }
    await before()
    if (this.#folder !== undefined) rmSync(this.#folder, { recursive: true, force: true })
  }

  #spawn(
    [program = '', ...args]: readonly string[],
    stdio: 'pipe' | ['ignore', number, number],
    env: NodeJS.ProcessEnv = process.env,
  ): ChildProcess {
    const child = spawn(program, args, { stdio, env: { ...env, PATH: `${GUARDS}:${env['PATH']}` } })
    this.#children.add(child)
    child.once('close', () => this.#children.delete(child))
    return child
  }
}

const command = ({ prefix, config, launcher, node }: Peer, flags: readonly string[] = []): string[] => [
  ...prefix,
  node ?? process.execPath,
  ...flags,
  launcher,
  '--config',
  config,
]

const viewerTokens = new WeakMap<Peer, Promise<string>>()

/** Requests a path of a peer's status endpoint, with a viewer token that the peer makes for the first request. */
export async function fetchStatus(peer: Peer, path: string, method = 'GET'): Promise<Response> {
  if (!viewerTokens.has(peer))
    viewerTokens.set(
      peer,
      new Mesh().ask<{ token: string }>(peer, 'token.create-viewer').then(({ token }) => token),
    )
  const headers = { authorization: `Bearer ${await viewerTokens.get(peer)}` }
  return fetch(`http://127.0.0.1:${peer.ports.http}${path}`, { method, headers })
}

export const logOf = ({ config }: Peer): string => config.replace(/yaml$/, 'log')

/** The keepers and guests that a data folder names, dead or alive. */
export async function machinesIn(folder: string): Promise<Processes[]> {
  const found = await Promise.all(
    [...foldersIn(folder, 'machines'), ...foldersIn(folder, 'containers')].map(readProcesses),
  )
  return found.filter((each) => each !== undefined)
}

const foldersIn = (folder: string, kind: string): MachineFolder[] =>
  names(join(folder, kind)).map((vm) => machineFolder(join(folder, kind), vm))

/** Kills the guests and copies of a peer, and their keepers. */
export async function killGuests({ folder }: Peer): Promise<void> {
  for (const { keeper, guest } of await machinesIn(folder))
    for (const each of [guest, keeper]) await signalProcess(each, 'SIGKILL')
}

/** The control groups of guests and copies that a data folder names; empty text for none. */
function groupsIn(folder: string): Promise<string>[] {
  const root = join(folder, 'machines')
  return names(root).map(
    async (vm) =>
      (await readRecord(machineFolder(root, vm)))?.cgroup ?? textOf(join(root, vm, 'cgroup'), 'utf8'),
  )
}

export function names(folder: string): string[] {
  try {
    return readdirSync(folder)
  } catch {
    return []
  }
}

/** @throws Error with what the command said, unless it exited with 0. */
export function must(ran: Ran): Ran {
  if (ran.code !== 0) throw new Error(`exit ${ran.code}: ${ran.err}`)
  return ran
}

export const itemOf = <T>({ out }: Ran): T => (JSON.parse(out) as { item: T }).item

export async function until(
  what: string,
  holds: () => Promise<boolean> | boolean,
  ms = STEP_MS,
): Promise<void> {
  let waited = 0
  for (;;) {
    const begun = performance.now()
    if (await holds()) return
    const look = Math.min(performance.now() - begun, LOOK_MS_MAX)
    if (waited > ms && waited > ms * rivals())
      throw new Error(`waited ${(waited / 1_000).toFixed(0)} s for ${what}`)
    // On a busy machine questions would be most of the work.
    const pause = Math.max(POLL_MS, 4 * look)
    await sleep(pause)
    waited += look + pause
  }
}

/** How many processes want each CPU now. On a machine that others use as well everything takes that much longer. */
const rivals = (): number => Math.min((loadavg()[0] ?? 0) / availableParallelism(), RIVALS_MAX)

const hasEnded = ({ exitCode, signalCode }: ChildProcess): boolean => exitCode !== null || signalCode !== null

function stopped(child: ChildProcess, signal: NodeJS.Signals): Promise<void> {
  if (hasEnded(child)) return Promise.resolve()
  return new Promise((resolve) => {
    child.once('exit', () => resolve())
    child.kill(signal)
  })
}

/** Ports that nobody has now, and no other test until this process ends. */
export async function freePorts(count: number): Promise<number[]> {
  const found: number[] = []
  while (found.length < count) {
    const port = PORTS.first + Math.floor(Math.random() * (PORTS.last - PORTS.first))
    if ((await isReserved(port)) && (await isFree(port))) found.push(port)
  }
  return found
}

/** A peer may open a port long after it was found free: a name that one process at a time can have keeps others off it. */
function isReserved(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen(`\0godwit-test-port-${port}`, () => resolve(true))
    server.unref()
  })
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}
