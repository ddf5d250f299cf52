/**
 * Starts keepers (keeper.sh). A keeper is the parent process of one guest, in a session of its own, so it outlives this
 * process.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { GodwitError } from '../../../protocols/errors.ts'
import { qemuFailure, wrongState } from './failures.ts'
import { LOCK_HELD, type MachineFolder, type Processes, readProcesses, readTail } from './machine-folder.ts'
import { POLL_MS } from './waits.ts'
import type { Reason } from '../../../protocols/causes.ts'

const KEEPER = join(import.meta.dirname, 'keeper.sh')
/**
 * The timeout for starting a keeper, the parent process of a guest. It forks twice before it writes its process ids,
 * which may take seconds on a small, busy host.
 */
const KEEPER_MS = 15_000

/** Environment variables that may hold the peer's tokens and passwords. They are removed, because QEMU could read them. */
const SECRET = /^GODWIT_|_proxy$/i

/**
 * A Bash wrapper that closes inherited descriptors. Every child inherits LevelDB's files open for writing, which a
 * guest must not have. Plain sh cannot close descriptors above 9.
 */
const CLOSING = [
  '/bin/bash',
  '-pc',
  'for fd in /proc/self/fd/*; do fd=${fd##*/}; ((fd > 2)) && exec {fd}>&-; done; exec /bin/sh "$@"',
  'keeper',
] as const

/** The substitute exit status for a keeper whose shell cannot be started. */
const NOT_STARTED = 71
/** Begins the line in keeper.log that separates the messages of a start from those of earlier ones. */
const START = '--- start '

export type KeeperOptions = {
  readonly folder: MachineFolder
  /** The VM's name, for errors. */
  readonly name: string
  /**
   * The token of this start. The keeper starts the guest only if the file `permit` in the machine folder has the same
   * token (keeper.sh).
   */
  readonly token: string
  /** Folder of the guest's control group; empty when it has none. */
  readonly cgroup: string
  readonly program: string
  readonly args: readonly string[]
}

export type Keeper = {
  readonly processes: Processes
  /** Settles when the keeper, the guest's parent process, has ended, and with it the guest. */
  readonly ended: Promise<void>
}

/**
 * Starts a keeper, and resolves once the guest's process exists.
 * @throws GodwitError ILLEGAL_STATE when another guest of the VM runs; HYPERVISOR with the keeper's last message.
 */
export async function startKeeper(options: KeeperOptions): Promise<Keeper> {
  const { folder, name, token, cgroup, program, args } = options
  await using log = await open(folder.keeperLog, 'a', 0o600)
  await log.write(`${START}${new Date().toISOString()}\n`)
  const [shell, ...before] = existsSync(CLOSING[0]) ? CLOSING : (['/bin/sh'] as const)
  const keeper = spawn(shell, [...before, KEEPER, folder.path, token, cgroup, program, ...args], {
    detached: true,
    stdio: ['ignore', log.fd, log.fd],
    cwd: '/',
    env: Object.fromEntries(Object.entries(process.env).filter(([name]) => !SECRET.test(name))),
  })
  keeper.unref()
  let status: number | undefined
  const ended = once(keeper, 'exit').then(
    () => void (status = keeper.exitCode ?? 128),
    () => void (status = NOT_STARTED),
  )

  const deadline = performance.now() + KEEPER_MS
  for (;;) {
    const processes = await readProcesses(folder)
    // The pid is compared, because while another keeper holds the VM's lock, the file `process` names that keeper's
    // processes.
    if (processes !== undefined && processes.keeper.pid === keeper.pid) return { processes, ended }
    if (status === LOCK_HELD) throw wrongState(name, 'running', 'started')
    if (status !== undefined) throw await startFailure(folder, name, `its keeper ended with ${status}`)
    if (performance.now() > deadline)
      throw await startFailure(folder, name, `its keeper started no guest within ${KEEPER_MS / 1_000} s`)
    await sleep(POLL_MS)
  }
}

/**
 * Returns the error for a guest that did not start. Its reason is the last line that its program or the keeper logged,
 * or `otherwise` when they logged nothing.
 */
export async function startFailure(
  folder: MachineFolder,
  vm: string,
  otherwise: string,
  explained: (line: string, vm: string, log: readonly string[]) => Reason | undefined = () => undefined,
): Promise<GodwitError> {
  const lines = await messages(folder)
  const lastLine = lines.findLast((line) => !line.includes('warning:')) ?? ''
  const { cause, why = lastLine } = explained(lastLine, vm, lines) ?? {}
  return qemuFailure(vm, why || otherwise, cause)
}

/**
 * Returns whether a signal ended the guest's latest process. QEMU then exits with status 0 as after a shutdown, but
 * logs the signal. The log is used because no peer may have been connected when QEMU ended.
 */
export async function wasTerminated(folder: MachineFolder): Promise<boolean> {
  return (await messages(folder)).some((line) => line.includes('terminating on signal '))
}

/** Returns the lines that QEMU and the keeper have logged since the latest start. */
export async function messages(folder: MachineFolder): Promise<string[]> {
  const lines = (await readTail(folder.keeperLog, 4096)).trim().split('\n')
  return lines.slice(lines.findLastIndex((line) => line.startsWith(START)) + 1)
}
