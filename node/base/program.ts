/** Runs a program that an operator has named: without a shell, for a bounded time, and with bounded output. */
import { existsSync } from 'node:fs'
import { lastLine, runToEnd } from '../../storage/files/workers/subprocess.ts'

const RUN_MS = 30_000
/** How much of the end of stderr is searched for its last line. */
const ERRORS_LENGTH_MAX = 1_024
/** The environment variables that a program inherits. Other variables may hold secrets of this peer. */
const PASSED = ['PATH', 'HOME', 'LANG', 'TZ'] as const

type ProgramOptions = {
  readonly input?: string
  readonly cwd?: string
  readonly env?: NodeJS.ProcessEnv
  readonly timeoutMs?: number
  /**
   * The most output that the program may write before it counts as failed. Without this option, its output is
   * discarded.
   */
  readonly outputBytesMax?: number
  /**
   * Runs the program in its own process group, so that exceeding a limit also kills its children. It then has no
   * terminal, and gets no Ctrl-C.
   */
  readonly hasOwnGroup?: boolean
  /** Includes the last line of the program's stderr in a failure. Do not set it for a program that handles secrets. */
  readonly quotesErrors?: boolean
  readonly signal?: AbortSignal
}

/**
 * Runs a program and resolves with its standard output. Rejects unless it exits with status 0. The error has a `cause`
 * if the program could not be started.
 */
export async function runProgram(argv: readonly string[], terms: ProgramOptions = {}): Promise<string> {
  const { errorLine, output, status } = await runForStatus(argv, terms)
  if (status !== 0) throw new Error(errorLine || `it ended with status ${status}`)
  return output
}

/** Runs a program as `runProgram` does, but resolves for any exit status. */
export async function runForStatus(
  argv: readonly string[],
  terms: ProgramOptions,
): Promise<{ status: number; output: string; errorLine: string }> {
  const { env, hasOwnGroup, outputBytesMax = 0, quotesErrors, timeoutMs = RUN_MS, ...rest } = terms
  const passed = Object.fromEntries(PASSED.map((name) => [name, process.env[name]]))
  const { killedFor, signal, startError, status, stderr, stdout } = await runToEnd(argv, {
    ...rest,
    env: { ...passed, ...env },
    stdio: ['pipe', outputBytesMax > 0 ? 'pipe' : 'ignore', quotesErrors ? 'pipe' : 'ignore'],
    detached: hasOwnGroup,
    isForeign: true,
    outputBytesMax,
    timeoutMs,
  })
  const errorLine = lastLine(stderr.slice(-ERRORS_LENGTH_MAX))
  if (status !== null && !startError) return { status, output: stdout.toString(), errorLine }
  if (startError) throw new Error(whyNotStarted(argv[0] ?? '', startError.code), { cause: startError })
  if (killedFor === 'timeout') throw new Error(`it did not end within ${timeoutMs / 1_000} s`)
  if (killedFor === 'output') throw new Error(`it wrote more than ${outputBytesMax} bytes`)
  if (killedFor === 'cancel') throw new Error('it was cancelled')
  throw new Error(errorLine || `it was ended by ${signal}`)
}

/** Explains why a program could not be started. The text leaves out the arguments, which may hold a secret. */
function whyNotStarted(program: string, code = 'unknown error'): string {
  if (code === 'EACCES') return `the program ${program} is not executable for this peer`
  if (code !== 'ENOENT') return `the program ${program} cannot be started: ${code}`
  if (!program.includes('/')) return `the program ${program} is in no folder of PATH`
  return existsSync(program)
    ? `the interpreter in the first line of ${program} does not exist, or that line ends with a carriage return`
    : `the program ${program} does not exist`
}
