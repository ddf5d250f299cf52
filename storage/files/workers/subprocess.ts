/**
 * Runs other programs, without a shell. It reports how a program has ended, and leaves it to the caller to turn that
 * into an error.
 */
import { type ChildProcessWithoutNullStreams, spawn, type SpawnOptions } from 'node:child_process'
import type { Readable } from 'node:stream'
import { closingOthers } from '../../../protocols/descriptors.ts'

/** This much of the end of standard error is kept, which is enough for some lines. */
const TAIL_BYTES = 4_000
const OUTPUT_BYTES_MAX = 1024 * 1024

type Exit = {
  /** The exit status, or `null` if the program was killed or did not start. */
  readonly status: number | null
  readonly signal: NodeJS.Signals | null
  readonly stderr: string
  readonly startError?: NodeJS.ErrnoException | undefined
}

/**
 * Starts a program whose input or output is a stream. Unless `env` is given, it gets this process's environment and the
 * C locale.
 */
export function startProgram(
  [program = '', ...args]: readonly string[],
  options: SpawnOptions = {},
): { child: ChildProcessWithoutNullStreams; ended: Promise<Exit> } {
  const env = options.env ?? { ...process.env, LC_ALL: 'C' }
  const child = spawn(...closingOthers(program, args, { ...options, env, killSignal: 'SIGKILL' }))
  let tail = Buffer.alloc(0)
  child.stderr?.on('data', (part: Buffer) => (tail = Buffer.concat([tail, part]).subarray(-TAIL_BYTES)))
  // Write errors are ignored, because the program may exit before it has read its input.
  child.stdin?.on('error', () => {})
  const ended = new Promise<Exit>((resolve) => {
    child.on('close', (status, signal) => resolve({ status, signal, stderr: tail.toString() }))
    child.on('error', (startError) => {
      if (child.pid === undefined) resolve({ status: null, signal: null, stderr: '', startError })
    })
  })
  return { child: child as ChildProcessWithoutNullStreams, ended }
}

/** The options of `runToEnd`. With `detached`, reaching a limit also kills the processes that the program has started. */
type SubprocessOptions = Pick<SpawnOptions, 'cwd' | 'detached' | 'env' | 'signal' | 'stdio'> & {
  readonly input?: string | undefined
  readonly timeoutMs?: number
  /** The size limit of standard output and, separately, of standard error. */
  readonly outputBytesMax?: number
  /**
   * Whether the program is supplied by an operator. Such a program may log any amount to standard error, and is not
   * waited for once it is killed.
   */
  readonly isForeign?: boolean
}

type Limit = 'timeout' | 'output' | 'cancel'
type Result = Exit & { readonly stdout: Buffer; readonly killedFor: Limit | undefined }

/** Runs a program until it ends or meets a limit. Its output is complete if its status is 0. */
export async function runToEnd(argv: readonly string[], terms: SubprocessOptions): Promise<Result> {
  const { isForeign, input, outputBytesMax = OUTPUT_BYTES_MAX, signal, timeoutMs, ...options } = terms
  signal?.throwIfAborted()
  const { child, ended } = startProgram(argv, options)
  const abandoned = Promise.withResolvers<Exit>()
  let killedFor: Limit | undefined
  const kill = (limit: Limit): void => {
    if (child.pid === undefined) return
    killedFor ??= limit
    if (options.detached) killGroup(child.pid)
    else child.kill('SIGKILL')
    // The pipes are destroyed, because a process that the program has started may keep them open.
    child.stdout?.destroy()
    child.stderr?.destroy()
    if (isForeign) abandoned.resolve({ status: null, signal: 'SIGKILL', stderr: '' })
  }
  const timer = timeoutMs === undefined ? undefined : setTimeout(() => kill('timeout'), timeoutMs)
  const cancel = (): void => kill('cancel')
  signal?.addEventListener('abort', cancel)
  const collect = (stream: Readable | null): Buffer[] => {
    const parts: Buffer[] = []
    let bytes = 0
    stream?.on('data', (part: Buffer) => {
      bytes += part.length
      if (bytes > outputBytesMax) kill('output')
      else parts.push(part)
    })
    return parts
  }
  const output = collect(child.stdout)
  const errors = isForeign ? undefined : collect(child.stderr)
  child.stdin?.end(input)

  const exit = await Promise.race([ended, abandoned.promise])
  clearTimeout(timer)
  signal?.removeEventListener('abort', cancel)
  const status = killedFor ? null : exit.status
  const stderr = errors ? Buffer.concat(errors).toString() : exit.stderr
  return { ...exit, status, stdout: Buffer.concat(output), stderr, killedFor }
}

/** Returns a program's standard output, whatever its exit status, or an empty string if there is no such program. */
export const outputOf = async (argv: readonly string[], timeoutMs: number): Promise<string> =>
  (await runToEnd(argv, { timeoutMs })).stdout.toString().trim()

export const lastLine = (text: string): string => text.trim().split('\n').at(-1) ?? ''

function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL')
  } catch {
    // The kill fails if all processes of the group have already exited.
  }
}
