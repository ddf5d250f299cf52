/**
 * Runs a program for each message: the text is in GODWIT_ALERT_TEXT, and the whole message comes as JSON on standard input. Names of VMs never
 * pass through a shell.
 */
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { webSettings } from '../../protocols/web/host-settings.ts'
import { jsonText } from '../base/text.ts'
import { targetOf } from './sender.ts'
import { linesOf } from './services.ts'
import type { AlertTarget } from './target.ts'

const RUN_MS = 30_000
/** A program may have up to 128 KiB in one variable. */
const TEXT_LENGTH_MAX = 8_192
/** Others may hold secrets of this peer. */
const PASSED = ['PATH', 'HOME', 'LANG', 'TZ'] as const

export const command = (argv: readonly string[]): AlertTarget =>
  targetOf('alerts.command', (message) =>
    run(argv, `${jsonText(message)}\n`, {
      // For a program that posts the alert itself.
      ...webSettings(),
      GODWIT_ALERT_TEXT: linesOf(message).join('\n').slice(0, TEXT_LENGTH_MAX),
    }),
  )

/** Rejects unless the program ends with status 0; with a `cause` if it cannot be started. */
export function run(
  [program = '', ...words]: readonly string[],
  input: string,
  env: NodeJS.ProcessEnv = {},
): Promise<void> {
  const passed = Object.fromEntries(PASSED.map((name) => [name, process.env[name]]))
  return new Promise((resolve, reject) => {
    const child = spawn(program, words, {
      env: { ...passed, ...env },
      stdio: ['pipe', 'ignore', 'ignore'],
      timeout: RUN_MS,
      killSignal: 'SIGKILL',
    })
    child.on('error', (error: NodeJS.ErrnoException) =>
      reject(new Error(whyNotStarted(program, error.code), { cause: error })),
    )
    child.on('close', (status, signal) => {
      if (status === 0) return resolve()
      reject(new Error(signal === null ? `it ended with status ${status}` : `it was ended by ${signal}`))
    })
    // A program that does not read its input.
    child.stdin.on('error', () => {})
    child.stdin.end(input)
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
