/**
 * Processes of this host, read from /proc. Linux reuses process ids, so a process is identified by its pid together
 * with its start time.
 */
import { readdirSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { basename } from 'node:path'
import { textOf } from './files.ts'

export type ProcessId = {
  readonly pid: number
  /** The time at which the process started, in clock ticks since boot. */
  readonly startTime: number
}

/** Linux's USER_HZ on every platform that Node supports. */
const TICKS_PER_SECOND = 100

/**
 * Returns the fields of /proc/PID/stat from the third (state) on. The second is the process name, which may contain
 * spaces and brackets.
 */
export const statFields = (stat: string): string[] =>
  stat
    .slice(stat.lastIndexOf(')') + 2)
    .trimEnd()
    .split(' ')

/** Returns whether the process is still running. A zombie counts as ended. */
export const isAlive = (id: ProcessId): Promise<boolean> => Promise.resolve(!'ZX'.includes(stateOf(id)))

/** Returns whether a signal such as SIGSTOP has stopped the process. */
export const isStopped = (id: ProcessId): Promise<boolean> => Promise.resolve(stateOf(id) === 'T')

/** Returns the state letter of a process as in ps(1), or X if the process is gone. */
const stateOf = ({ pid, startTime }: ProcessId): string =>
  stateIn(statFields(countersOf(pid, 'stat')), startTime)

const stateIn = (fields: readonly string[], startTime: number): string =>
  Number(fields[19]) === startTime ? (fields[0] ?? 'X') : 'X'

/** Sends a signal, after checking that the pid still belongs to the same process. */
export async function signalProcess(id: ProcessId, signal: NodeJS.Signals): Promise<void> {
  if (!(await isAlive(id))) return
  try {
    process.kill(id.pid, signal)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
  }
}

/**
 * Returns the pid of a process of `program` that has `args` one after the other in its command line. The program must
 * have several threads, as QEMU has from before its `main`. Most processes of a host have one, and are skipped cheaply.
 */
export async function findProcess(program: string, args: readonly string[]): Promise<number | undefined> {
  const wanted = `\0${args.join('\0')}\0`
  for (const name of await readdir('/proc')) {
    if (!/^\d+$/.test(name) || statFields(countersOf(Number(name), 'stat'))[17] === '1') continue
    // The command line is read asynchronously, because it comes from the memory of the process, which may be swapped
    // out.
    const commandLine = await readFile(`/proc/${name}/cmdline`, 'latin1').catch(() => undefined)
    // The keeper, a guest's parent process, has QEMU's command line among its own arguments, so the program must match
    // as well.
    const isProgram = basename(commandLine?.split('\0', 1)[0] ?? '') === program
    if (isProgram && commandLine?.includes(wanted) === true) return Number(name)
  }
  return undefined
}

/** Returns the total bytes read and written by the descendants of `ancestor` whose names match `named`. */
export async function bytesMovedBelow(ancestor: number, named: RegExp): Promise<number> {
  const parentOf = (pid: number): number => Number(statFields(countersOf(pid, 'stat'))[1] ?? 0)
  const isBelow = (pid: number): boolean => pid === ancestor || (pid > 1 && isBelow(parentOf(pid)))
  const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name)).map(Number)
  return pids
    .filter((pid) => named.test(countersOf(pid, 'comm').trim()) && isBelow(pid))
    .map((pid) => countersOf(pid, 'io'))
    .reduce((sum, io) => sum + numberAfter(io, 'rchar') + numberAfter(io, 'wchar'), 0)
}

export type ProcessUsage = {
  readonly cpuSeconds: number
  readonly memoryBytes: number
  readonly diskReadBytes: number
  readonly diskWrittenBytes: number
  /**
   * The time for which the threads of the process have waited for a CPU. It is absent if the kernel does not count that
   * time.
   */
  readonly waitedSeconds?: number
}

/**
 * Returns the resource usage of a process, or undefined if it has ended. Disk bytes are 0 when /proc/PID/io cannot be
 * read.
 */
export function usageOf({ pid, startTime }: ProcessId): ProcessUsage | undefined {
  const waitedSeconds = waitedSecondsOf(pid)
  const status = countersOf(pid, 'status')
  const io = countersOf(pid, 'io')
  // `stat` is read last, because its start time proves that the other files belonged to the same process.
  const fields = statFields(countersOf(pid, 'stat'))
  if (status === '' || 'ZX'.includes(stateIn(fields, startTime))) return undefined
  return {
    cpuSeconds: (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND,
    memoryBytes: numberAfter(status, 'VmRSS') * 1024,
    diskReadBytes: numberAfter(io, 'read_bytes'),
    diskWrittenBytes: numberAfter(io, 'write_bytes'),
    ...(waitedSeconds !== undefined && { waitedSeconds }),
  }
}

/**
 * Sums the time that each thread has waited for a CPU, which is the second number in its schedstat, in ns. Each virtual
 * CPU is a thread.
 */
function waitedSecondsOf(pid: number): number | undefined {
  const texts = threadsOf(pid).map((thread) => countersOf(pid, `task/${thread}/schedstat`))
  const waits = texts.flatMap((text) => (text === '' ? [] : [Number(text.split(' ')[1])]))
  return waits.length === 0 ? undefined : waits.reduce((sum, each) => sum + each, 0) / 1e9
}

function threadsOf(pid: number): string[] {
  try {
    return readdirSync(`/proc/${pid}/task`)
  } catch {
    return []
  }
}

const numberAfter = (text: string, key: string): number =>
  Number(new RegExp(`^${key}:\\s*(\\d+)`, 'm').exec(text)?.[1] ?? 0)

/**
 * Reads a file in /proc/PID. Returns an empty string if the process has ended or belongs to another user.
 *
 * The read is synchronous, because no disk is involved and only a synchronous read of UTF-8 needs no buffer. `readFile`
 * allocates 64 KiB for each file of unknown size, which is 5 MiB for each sample of ten guests.
 */
const countersOf = (pid: number, file: string): string => textOf(`/proc/${pid}/${file}`, 'utf8')
