/**
 * A machine whose PID 1 is a real systemd, to test the peer's unit. It runs in namespaces and a control group of its
 * own, on a root of tmpfs and read-only mounts (systemd-root.sh protects the host's files). It ends with this process
 * in any case. Only SIGKILL leaves an empty control group and an empty folder.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmdirSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { ENV, failureOf } from './namespaces.ts'

const SYSTEMD = '/usr/lib/systemd/systemd'
const PROJECT = join(import.meta.dirname, '../..')
const ROOT_SCRIPT = join(import.meta.dirname, 'systemd-root.sh')
/** It boots in a tenth of a second, and on a busy machine in a few seconds. */
const BOOT_MS = 20_000
/** Commands inside are systemctl or godwit, which have deadlines of their own. */
const COMMAND_MS = 60_000
const POLL_MS = 20
/** Killed processes leave their control group within milliseconds. */
const SWEEPS = 100

/** The drop-in from docs/reference/rules/hosts.md (systemd.test.ts): Node 24 beside Godwit takes precedence over the system's. */
export const DROP_IN =
  '[Service]\nEnvironment=PATH=/opt/godwit/node_modules/.bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\n'

type Ran = { readonly code: number; readonly out: string; readonly err: string }

export type SystemdMachine = {
  /** The machine's root as seen from this host. Treat it as read-only. */
  readonly root: string
  /** Runs a command inside, as root. */
  run(command: readonly string[]): Promise<Ran>
  /** Shuts the machine down as a host is shut down. Resolves when it is off. */
  shutDown(): Promise<void>
  close(): Promise<void>
}

/** What this host lacks for such a machine, each with the package that provides it; empty when nothing is missing. */
export function missingForSystemd(): string[] {
  if (process.platform !== 'linux') return ['Linux']
  const missing: string[] = []
  if (process.getuid?.() !== 0) missing.push('root')
  if (!existsSync(SYSTEMD)) missing.push(`${SYSTEMD} (Debian: apt-get install systemd)`)
  for (const [tool, from] of [
    ['unshare', 'util-linux'],
    ['nsenter', 'util-linux'],
    ['setpriv', 'util-linux'],
    ['pivot_root', 'util-linux'],
    ['qemu-system-x86_64', 'qemu-system-x86'],
    ['qemu-img', 'qemu-utils'],
  ] as const) {
    if (failureOf('sh', '-c', `command -v ${tool}`) !== undefined)
      missing.push(`${tool} (Debian: apt-get install ${from})`)
  }
  if (!existsSync(join(PROJECT, 'node_modules/.bin/node'))) missing.push('Node beside Godwit (npm ci)')
  if (missing.length > 0) return missing
  if (groupsFolder() === undefined)
    missing.push('a mounted control group file system of version 2 that may be written')
  const none = failureOf(
    'unshare',
    '--mount',
    '--pid',
    '--fork',
    '--uts',
    '--ipc',
    '--net',
    '--cgroup',
    'true',
  )
  if (none !== undefined) missing.push(`namespaces: ${none}`)
  return missing
}

/**
 * Boots the machine, and resolves when it has reached multi-user.target.
 *
 * @param disk A folder for what outlives a reboot: its /var/lib, and its identity.
 */
export async function openSystemdMachine(disk: string): Promise<SystemdMachine> {
  const above = groupsFolder()
  if (above === undefined) throw new Error('lab: no control groups of version 2')
  const root = mkdtempSync(join(tmpdir(), 'godwit-systemd-'))
  const group = join(above, `godwit-lab-${process.pid}`)
  mkdirSync(group)
  const namespaces = ['--mount', '--pid', '--fork', '--kill-child', '--uts', '--ipc', '--net']
  const script = ['sh', ROOT_SCRIPT, root, PROJECT, group, disk]
  // Killed with this process. Its first child is PID 1 of the machine, so everything inside ends with it.
  const child = spawn(
    'setpriv',
    ['--pdeathsig', 'KILL', 'unshare', ...namespaces, '--propagation', 'private', ...script],
    { env: ENV, stdio: ['ignore', 'ignore', 'pipe'] },
  )
  let said = ''
  child.stderr.setEncoding('utf8').on('data', (text: string) => (said = (said + text).slice(-4_000)))
  const gone = new Promise<void>((resolve) => child.once('close', () => resolve()))
  const sweep = (): void => {
    child.kill('SIGKILL')
    removeGroups(group)
    if (existsSync(root)) rmdirSync(root)
  }
  process.once('exit', sweep)
  const close = async (): Promise<void> => {
    process.off('exit', sweep)
    child.kill('SIGKILL')
    await gone
    sweep()
  }
  try {
    const init = await booted(child, () => said)
    return {
      root: `/proc/${init}/root`,
      run: (command) => runInside(init, command),
      shutDown: async () => {
        // A container's way to power off.
        await runInside(init, ['systemctl', '--no-block', 'exit'])
        await gone
        await close()
      },
      close,
    }
  } catch (error) {
    await close()
    throw error
  }
}

/** The process id, on this host, of the machine's PID 1 once it has started everything. */
async function booted(child: ChildProcess, said: () => string): Promise<number> {
  const end = performance.now() + BOOT_MS
  let state = ''
  while (performance.now() < end) {
    if (child.exitCode !== null || child.signalCode !== null)
      throw new Error(`lab: systemd did not start: ${said()}`)
    const init = Number(readQuietly(`/proc/${child.pid}/task/${child.pid}/children`).trim())
    if (init > 0 && readQuietly(`/proc/${init}/comm`).trim() === 'systemd') {
      const ran = await runInside(init, ['systemctl', 'is-system-running'])
      state = `${ran.out}${ran.err}`.trim()
      if (state === 'running') return init
    }
    await sleep(POLL_MS)
  }
  throw new Error(`lab: systemd is not up after ${BOOT_MS / 1_000} s: ${state} ${said()}`)
}

function runInside(init: number, command: readonly string[]): Promise<Ran> {
  return new Promise((resolve, reject) => {
    const env = {
      PATH: '/opt/godwit/node_modules/.bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
      HOME: '/root',
      LC_ALL: 'C.UTF-8',
      SYSTEMD_UNIT_PATH: '/etc/systemd/system',
      SYSTEMD_PAGER: '',
    }
    const child = spawn('/usr/bin/nsenter', ['--target', String(init), '--all', ...command], {
      env,
      stdio: ['ignore', 'pipe', 'pipe'],
      timeout: COMMAND_MS,
    })
    let out = ''
    let err = ''
    child.stdout.setEncoding('utf8').on('data', (text: string) => (out += text))
    child.stderr.setEncoding('utf8').on('data', (text: string) => (err += text))
    child.on('error', reject)
    child.on('close', (code) => resolve({ code: code ?? 128, out, err }))
  })
}

/** The mount point of cgroup version 2, where this process may create groups. */
function groupsFolder(): string | undefined {
  const mount = readQuietly('/proc/self/mounts')
    .split('\n')
    .map((line) => line.split(' '))
    .find(([, , type]) => type === 'cgroup2')
  const folder = mount?.[1]
  if (folder === undefined) return undefined
  try {
    accessSync(folder, constants.W_OK)
    return folder
  } catch {
    return undefined
  }
}

/** Synchronous, so that it also works while a process exits. */
function removeGroups(folder: string): void {
  for (let sweep = 0; sweep < SWEEPS; sweep++) {
    if (removed(folder)) return
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, POLL_MS)
  }
}

function removed(folder: string): boolean {
  try {
    for (const each of readdirSync(folder, { withFileTypes: true }))
      if (each.isDirectory()) removed(join(folder, each.name))
    rmdirSync(folder)
    return true
  } catch {
    return !existsSync(folder)
  }
}

function readQuietly(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return '' // It has just ended.
  }
}
