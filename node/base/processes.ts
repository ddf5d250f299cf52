/**
 * Processes of this host, read from /proc. Linux reuses process ids, so a process is identified by its pid together
 * with its start time.
 */
import { readdir, readFile } from 'node:fs/promises'
import { basename } from 'node:path'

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
export const isAlive = async (id: ProcessId): Promise<boolean> => !'ZX'.includes(await stateOf(id))

/** By a signal. */
export const isStopped = async (id: ProcessId): Promise<boolean> => (await stateOf(id)) === 'T'

/** Its letter in ps(1); X when it is gone. */
async function stateOf({ pid, startTime }: ProcessId): Promise<string> {
  const fields = statFields((await read(`/proc/${pid}/stat`)) ?? '')
  return Number(fields[19]) === startTime ? (fields[0] ?? 'X') : 'X'
}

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
    const commandLine = await read(`/proc/${name}/cmdline`)
    // The keeper has QEMU's command line among its own arguments, so the program must match as well.
    const isProgram = basename(commandLine?.split('\0', 1)[0] ?? '') === program
    if (isProgram && commandLine?.includes(wanted) === true) return Number(name)
  }
  return undefined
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
export async function usageOf(id: ProcessId): Promise<ProcessUsage | undefined> {
  if (!(await isAlive(id))) return undefined
  const [stat, status, io] = await Promise.all(
    ['stat', 'status', 'io'].map((name) => read(`/proc/${id.pid}/${name}`)),
  )
  if (stat === undefined || status === undefined) return undefined
  const waitedSeconds = await waitedSecondsOf(id.pid)
  const fields = statFields(stat)
  return {
    cpuSeconds: (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND,
    memoryBytes: numberAfter(status, 'VmRSS') * 1024,
    diskReadBytes: numberAfter(io ?? '', 'read_bytes'),
    diskWrittenBytes: numberAfter(io ?? '', 'write_bytes'),
    ...(waitedSeconds !== undefined && { waitedSeconds }),
  }
}

/** The second number of schedstat, in ns. Each virtual CPU is a thread. */
async function waitedSecondsOf(pid: number): Promise<number | undefined> {
  const threads = await readdir(`/proc/${pid}/task`).catch(() => [])
  const texts = await Promise.all(threads.map((thread) => read(`/proc/${pid}/task/${thread}/schedstat`)))
  const waits = texts.flatMap((text) => (text === undefined ? [] : [Number(text.split(' ')[1])]))
  return waits.length === 0 ? undefined : waits.reduce((sum, each) => sum + each, 0) / 1e9
}

const numberAfter = (text: string, key: string): number =>
  Number(new RegExp(`^${key}:\\s*(\\d+)`, 'm').exec(text)?.[1] ?? 0)

/** Undefined when the process has ended, or belongs to another user. */
const read = (path: string): Promise<string | undefined> => readFile(path, 'latin1').catch(() => undefined)
