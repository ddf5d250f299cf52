/**
 * Starts keepers (keeper.sh). Each is the parent of one guest, in a session of its own, so it outlives this process.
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

const KEEPER = join(import.meta.dirname, 'keeper.sh')
/** The keeper forks twice before it writes its processes; on a busy small host that may take seconds. */
const KEEPER_MS = 15_000

/** Variables that may hold tokens and passwords of the peer. QEMU can read its environment. */
const SECRET = /^GODWIT_|_proxy$/i

/** Every child inherits LevelDB's files, open for writing, and a guest must not. sh cannot close a descriptor above 9. */
const CLOSING = [
  '/bin/bash',
  '-pc',
  'for fd in /proc/self/fd/*; do fd=${fd##*/}; ((fd > 2)) && exec {fd}>&-; done; exec /bin/sh "$@"',
  'keeper',
] as const

/** In place of the exit status of a keeper whose shell cannot be started. */
const NOT_STARTED = 71
/** Begins the line in keeper.log that separates the messages of a start from those of earlier ones. */
const START = '--- start '

export type KeeperOptions = {
  readonly folder: MachineFolder
  /** The VM's name, for errors. */
  readonly name: string
  /** Must match the permit in the machine folder (keeper.sh). */
  readonly token: string
  /** Folder of the guest's control group; empty when it has none. */
  readonly cgroup: string
  readonly program: string
  readonly args: readonly string[]
}

export type Keeper = {
  readonly processes: Processes
  /** Settles when the keeper has ended, and with it the guest. */
  readonly ended: Promise<void>
}

/**
 * Resolves once the guest's process exists.
 *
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
    // While another keeper holds the lock, the file names that keeper's processes.
    if (processes !== undefined && processes.keeper.pid === keeper.pid) return { processes, ended }
    if (status === LOCK_HELD) throw wrongState(name, 'running', 'started')
    if (status !== undefined) throw await startFailure(folder, name, `its keeper ended with ${status}`)
    if (performance.now() > deadline)
      throw await startFailure(folder, name, `its keeper started no guest within ${KEEPER_MS / 1_000} s`)
    await sleep(POLL_MS)
  }
}

/** Why a guest did not start: the last line that its program or the keeper logged, or `otherwise` when they logged nothing. */
export async function startFailure(
  folder: MachineFolder,
  vm: string,
  otherwise: string,
  explained: (line: string, vm: string, log: readonly string[]) => string = (line) => line,
): Promise<GodwitError> {
  const lines = await messages(folder)
  const lastLine = lines.findLast((line) => !line.includes('warning:')) ?? ''
  return qemuFailure(vm, explained(lastLine, vm, lines) || otherwise)
}

/**
 * Whether a signal ended the guest's newest process. QEMU ends with status 0 then too, as after a shutdown, but says so.
 * Read from the log, because no peer may have been connected to QEMU when it ended.
 */
export async function wasTerminated(folder: MachineFolder): Promise<boolean> {
  return (await messages(folder)).some((line) => line.includes('terminating on signal '))
}

/** What QEMU and the keeper have logged since the newest start. */
export async function messages(folder: MachineFolder): Promise<string[]> {
  const lines = (await readTail(folder.keeperLog, 4096)).trim().split('\n')
  return lines.slice(lines.findLastIndex((line) => line.startsWith(START)) + 1)
}
