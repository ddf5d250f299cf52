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
  /** In clock ticks since boot. */
  readonly startTime: number
}

/** Linux's USER_HZ on every platform that Node supports. */
const TICKS_PER_SECOND = 100

/**
 * Fields of /proc/PID/stat from the third (state) on. The second is the process name, which may contain spaces and
 * brackets.
 */
export const statFields = (stat: string): string[] =>
  stat
    .slice(stat.lastIndexOf(')') + 2)
    .trimEnd()
    .split(' ')

/** A zombie counts as ended. */
export const isAlive = (id: ProcessId): Promise<boolean> => Promise.resolve(!'ZX'.includes(stateOf(id)))

/** By a signal. */
export const isStopped = (id: ProcessId): Promise<boolean> => Promise.resolve(stateOf(id) === 'T')

/** Its letter in ps(1); X when it is gone. */
const stateOf = ({ pid, startTime }: ProcessId): string =>
  stateIn(statFields(countersOf(pid, 'stat')), startTime)

const stateIn = (fields: readonly string[], startTime: number): string =>
  Number(fields[19]) === startTime ? (fields[0] ?? 'X') : 'X'

/** Checks first that the pid still belongs to the same process. */
export async function signalProcess(id: ProcessId, signal: NodeJS.Signals): Promise<void> {
  if (!(await isAlive(id))) return
  try {
    process.kill(id.pid, signal)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
  }
}

/** The pid of a process of `program` that has `args` one after the other in its command line. */
export async function findProcess(program: string, args: readonly string[]): Promise<number | undefined> {
  const wanted = `\0${args.join('\0')}\0`
  for (const name of await readdir('/proc')) {
    if (!/^\d+$/.test(name)) continue
    // This one comes from the memory of the process, which may be swapped out.
    const commandLine = await readFile(`/proc/${name}/cmdline`, 'latin1').catch(() => undefined)
    // The keeper has QEMU's command line among its own arguments, so the program must match as well.
    const isProgram = basename(commandLine?.split('\0', 1)[0] ?? '') === program
    if (isProgram && commandLine?.includes(wanted) === true) return Number(name)
  }
  return undefined
}

/** What the descendants of a process with such a name have read and written so far. */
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
  /** Time for which its threads waited for a CPU; absent where the kernel does not count it. */
  readonly waitedSeconds?: number
}

/** Undefined when the process has ended. Disk bytes are 0 when /proc/PID/io cannot be read. */
export function usageOf({ pid, startTime }: ProcessId): ProcessUsage | undefined {
  const waitedSeconds = waitedSecondsOf(pid)
  const [status, io] = [countersOf(pid, 'status'), countersOf(pid, 'io')]
  // This file is read last, because it proves that the others were of the same process.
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

/** The second number of schedstat, in ns. Each virtual CPU is a thread. */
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
 * Empty when the process has ended, or belongs to another user. No disk is involved, and only a synchronous read of UTF-8 needs no buffer:
 * `readFile` takes 64 KiB for each file of unknown size, which is 5 MiB for each look at ten guests.
 */
const countersOf = (pid: number, file: string): string => textOf(`/proc/${pid}/${file}`, 'utf8')
