/** Runs a program that an operator has named: without a shell, for a bounded time, and with bounded output. */
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'

const RUN_MS = 30_000
/** Others may hold secrets of this peer. */
const PASSED = ['PATH', 'HOME', 'LANG', 'TZ'] as const

type Terms = {
  readonly input?: string
  readonly cwd?: string
  readonly env?: NodeJS.ProcessEnv
  readonly timeoutMs?: number
  /** A program that writes more has failed. Absent: its output is not read. */
  readonly outputBytesMax?: number
}

/** Resolves with its standard output. Rejects unless it ends with status 0; with a `cause` if it cannot be started. */
export function runProgram(
  [program = '', ...words]: readonly string[],
  { cwd, env, input = '', outputBytesMax = 0, timeoutMs = RUN_MS }: Terms = {},
): Promise<string> {
  const passed = Object.fromEntries(PASSED.map((name) => [name, process.env[name]]))
  return new Promise((resolve, reject) => {
    const child = spawn(program, words, {
      cwd,
      env: { ...passed, ...env },
      stdio: ['pipe', outputBytesMax > 0 ? 'pipe' : 'ignore', 'ignore'],
    })
    const output: Buffer[] = []
    let bytes = 0
    const fail = (why: string, options?: ErrorOptions): void => {
      clearTimeout(timer)
      if (child.pid !== undefined) child.kill('SIGKILL')
      // A process that the program has started may keep the pipe open.
      child.stdout?.destroy()
      reject(new Error(why, options))
    }
    const timer = setTimeout(() => fail(`it did not end within ${timeoutMs / 1_000} s`), timeoutMs)
    child.stdout?.on('data', (data: Buffer) => {
      bytes += data.length
      if (bytes > outputBytesMax) fail(`it wrote more than ${outputBytesMax} bytes`)
      else output.push(data)
    })
    child.on('error', (cause: NodeJS.ErrnoException) => fail(whyNotStarted(program, cause.code), { cause }))
    child.on('close', (status, signal) => {
      clearTimeout(timer)
      if (status === 0) return resolve(Buffer.concat(output).toString())
      reject(new Error(signal === null ? `it ended with status ${status}` : `it was ended by ${signal}`))
    })
    // A program that does not read its input.
    child.stdin?.on('error', () => {})
    child.stdin?.end(input)
  })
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
