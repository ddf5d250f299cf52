/** Runs a program that an operator has named: without a shell, for a bounded time, and with bounded output. */
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'

const RUN_MS = 30_000
/** Enough for a last line. */
const ERRORS_LENGTH_MAX = 1_024
/** Others may hold secrets of this peer. */
const PASSED = ['PATH', 'HOME', 'LANG', 'TZ'] as const

type Terms = {
  readonly input?: string
  readonly cwd?: string
  readonly env?: NodeJS.ProcessEnv
  readonly timeoutMs?: number
  /** A program that writes more has failed. Absent: its output is not read. */
  readonly outputBytesMax?: number
  /** A limit also ends the processes that it has started. It has no terminal then, and gets no Ctrl-C. */
  readonly hasOwnGroup?: boolean
  /** A failure has the last line of its standard error. Not for a program that handles secrets. */
  readonly quotesErrors?: boolean
  readonly signal?: AbortSignal
}

/** Resolves with its standard output. Rejects unless it ends with status 0; with a `cause` if it cannot be started. */
export function runProgram(
  [program = '', ...words]: readonly string[],
  {
    cwd,
    env,
    hasOwnGroup = false,
    input = '',
    outputBytesMax = 0,
    quotesErrors,
    signal,
    timeoutMs = RUN_MS,
  }: Terms = {},
): Promise<string> {
  const passed = Object.fromEntries(PASSED.map((name) => [name, process.env[name]]))
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted()
    const child = spawn(program, words, {
      detached: hasOwnGroup,
      cwd,
      env: { ...passed, ...env },
      stdio: ['pipe', outputBytesMax > 0 ? 'pipe' : 'ignore', quotesErrors ? 'pipe' : 'ignore'],
    })
    const output: Buffer[] = []
    let bytes = 0
    let errors = ''
    const fail = (why: string, options?: ErrorOptions): void => {
      clearTimeout(timer)
      if (child.pid !== undefined && hasOwnGroup) killGroup(child.pid)
      else if (child.pid !== undefined) child.kill('SIGKILL')
      // A process that the program has started may keep the pipe open.
      child.stdout?.destroy()
      child.stderr?.destroy()
      reject(new Error(why, options))
    }
    const timer = setTimeout(() => fail(`it did not end within ${timeoutMs / 1_000} s`), timeoutMs)
    const cancel = (): void => fail('it was cancelled')
    signal?.addEventListener('abort', cancel)
    child.stderr
      ?.setEncoding('utf8')
      .on('data', (text: string) => (errors = (errors + text).slice(-ERRORS_LENGTH_MAX)))
    child.stdout?.on('data', (data: Buffer) => {
      bytes += data.length
      if (bytes > outputBytesMax) fail(`it wrote more than ${outputBytesMax} bytes`)
      else output.push(data)
    })
    child.on('error', (cause: NodeJS.ErrnoException) => fail(whyNotStarted(program, cause.code), { cause }))
    child.on('close', (status, by) => {
      signal?.removeEventListener('abort', cancel)
      clearTimeout(timer)
      if (status === 0) return resolve(Buffer.concat(output).toString())
      const end = by === null ? `it ended with status ${status}` : `it was ended by ${by}`
      reject(new Error(errors.trim().split('\n').at(-1) || end))
    })
    // A program that does not read its input.
    child.stdin?.on('error', () => {})
    child.stdin?.end(input)
  })
}

function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL')
  } catch {
    // All of its processes have ended.
  }
}

/** Names the program alone: its arguments may hold a secret. */
function whyNotStarted(program: string, code = 'unknown error'): string {
  if (code === 'EACCES') return `the program ${program} is not executable for this peer`
  if (code !== 'ENOENT') return `the program ${program} cannot be started: ${code}`
  if (!program.includes('/')) return `the program ${program} is in no folder of PATH`
  return existsSync(program)
    ? `the interpreter in the first line of ${program} does not exist, or that line ends with a carriage return`
    : `the program ${program} does not exist`
}
