/**
 * Network namespaces and daemons that outlive the peer. Each is found again through a pid file. A namespace is kept
 * alive by a process, its holder, and not by a bind mount, because the peer may have a mount namespace of its own.
 */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { mkdirSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { closingOthers } from '../../../../protocols/descriptors.ts'
import { textOf } from '../../../base/files.ts'
import { isAlive, type ProcessId, signalProcess, statFields } from '../../../base/processes.ts'
import { ENVIRONMENT, pathOf, type Program, run, setupFailure } from './programs.ts'

/** The timeout for a process to start or to end, on a small, busy host. */
const PROCESS_MS = 15_000
const LOOK_MS = 5

export class Namespace {
  /** The pid of the process that holds the namespace, for `ip link set DEVICE netns PID`. */
  readonly pid: number
  readonly #holder: ProcessId

  private constructor(holder: ProcessId) {
    this.pid = holder.pid
    this.#holder = holder
  }

  static async find(file: string): Promise<Namespace | undefined> {
    const holder = await findDaemon(file)
    return holder && new Namespace(holder)
  }

  /** Finds the namespace, or creates one that has only its loopback device. */
  static async open(file: string): Promise<Namespace> {
    const found = await Namespace.find(file)
    if (found !== undefined) return found
    const holder = startDaemon(file, 'unshare', ['--net', pathOf('sleep'), 'infinity'])
    // Waits until the process that holds the new namespace has left the host's namespace. Before that, a command for
    // the new namespace would change the host's own network.
    await waitFor('unshare', async () => {
      if (!(await isAlive(holder))) throw setupFailure('unshare', 'only root can make a network namespace')
      return readlinkSync(`/proc/${holder.pid}/ns/net`) !== readlinkSync('/proc/self/ns/net')
    })
    const made = new Namespace(holder)
    await made.batch('ip', ['link set lo up'])
    return made
  }

  /**
   * The command prefix that enters this namespace. It throws if the process that holds the namespace has ended, because
   * a process of the host may have reused its pid.
   */
  get enter(): string[] {
    if (startTimeOf(this.pid) !== this.#holder.startTime)
      throw setupFailure('nsenter', 'the network namespace is gone')
    return [pathOf('nsenter'), `--net=/proc/${this.pid}/ns/net`]
  }

  isAlive(): Promise<boolean> {
    return isAlive(this.#holder)
  }

  /**
   * Returns the total of packets that a device has sent and received, or undefined if the device does not exist. It
   * only reads /proc.
   */
  packetsOf(device: string): number | undefined {
    const rows = textOf(`/proc/${this.pid}/net/dev`)
      .split('\n')
      .map((line) => line.trim().split(/[:\s]+/))
    const row = rows.find(([name]) => name === device)
    return row && Number(row[2]) + Number(row[10])
  }

  async run(program: Program, args: readonly string[], input = ''): Promise<string> {
    return await run(program, args, input, this.enter)
  }

  /** Runs a batch of commands in the namespace, and stops at the first line that fails. */
  async batch(program: 'ip' | 'bridge' | 'tc', lines: readonly string[]): Promise<void> {
    if (lines.length > 0) await this.run(program, ['-batch', '-'], `${lines.join('\n')}\n`)
  }

  /** Sets sysctls in the namespace. Keys are paths below /proc/sys/net, such as `ipv4/ip_forward`. */
  async sysctl(values: Readonly<Record<string, number>>): Promise<void> {
    const lines = Object.entries(values).map(([key, value]) => `echo ${value} >/proc/sys/net/${key}`)
    await this.run('sh', ['-ec', lines.join('\n')])
  }

  /**
   * Starts a program in the namespace that is killed when the peer ends. A failure to start appears as its `close`
   * event.
   */
  spawn(program: Program, args: readonly string[]): ChildProcessWithoutNullStreams {
    const words = ['--pdeathsig', 'KILL', ...this.enter, pathOf(program), ...args]
    const child = spawn(...closingOthers(pathOf('setpriv'), words, { env: ENVIRONMENT }))
    child.on('error', () => {}).stdin.on('error', () => {})
    return child
  }
}

/**
 * Starts a program that outlives the peer. The program must not daemonise itself. `file` gets its pid, its start time
 * and the id of this boot.
 */
export function startDaemon(
  file: string,
  program: Program,
  args: readonly string[],
  inside?: Namespace,
): ProcessId {
  mkdirSync(dirname(file), { recursive: true })
  const [first = '', ...words] = [...(inside?.enter ?? []), pathOf(program), ...args]
  const child = spawn(
    ...closingOthers(first, words, { detached: true, stdio: 'ignore', cwd: '/', env: ENVIRONMENT }),
  )
  child.on('error', () => {}).unref()
  if (child.pid === undefined) throw setupFailure(program, 'it cannot be started')
  const id = { pid: child.pid, startTime: startTimeOf(child.pid) }
  try {
    writeFileSync(file, `${id.pid} ${id.startTime} ${bootId()}`)
  } catch (error) {
    // The process is killed, because without its pid file it could never be found again.
    child.kill('SIGKILL')
    throw error
  }
  return id
}

export async function findDaemon(file: string): Promise<ProcessId | undefined> {
  const [pid, startTime, boot] = textOf(file, 'utf8').split(' ')
  const id = { pid: Number(pid), startTime: Number(startTime) }
  return boot === bootId() && (await isAlive(id)) ? id : undefined
}

/** Stops the daemon of a pid file, and resolves once it has ended. */
export async function stopDaemon(file: string): Promise<void> {
  const id = await findDaemon(file)
  if (id !== undefined) {
    await signalProcess(id, 'SIGTERM')
    await waitFor('sh', async () => !(await isAlive(id))).catch(() => signalProcess(id, 'SIGKILL'))
  }
  rmSync(file, { force: true })
}

/**
 * Polls until `isReady` is true.
 * @throws GodwitError NETWORK_SETUP after PROCESS_MS.
 */
export async function waitFor(program: Program, isReady: () => boolean | Promise<boolean>): Promise<void> {
  const deadline = performance.now() + PROCESS_MS
  while (!(await isReady())) {
    if (performance.now() > deadline)
      throw setupFailure(program, `it was not ready within ${PROCESS_MS / 1_000} s`)
    await sleep(LOOK_MS)
  }
}

const startTimeOf = (pid: number): number => Number(statFields(textOf(`/proc/${pid}/stat`, 'utf8'))[19])
const bootId = (): string => textOf('/proc/sys/kernel/random/boot_id', 'utf8').trim()
