/**
 * Ends the process after its output is written. A pipe buffers 64 KiB; process.exit would discard the rest. A closed pipe
 * (`| head`) is not a failure; a full disk is.
 */
import { fstatSync } from 'node:fs'
import { exit } from '../../protocols/exit.ts'

/** Handles write errors of stdout and stderr. Call it before anything is written. */
export function watchStreams(): void {
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code === 'EPIPE') exit(0)
    process.stderr.write(`godwit: standard output: ${error.message}\n`, () => exit(1))
  })
  // Errors of stderr are ignored: they cannot be reported, and the command can still finish its work.
  process.stderr.on('error', () => {})
}

/**
 * Flushes the output and exits. Setting process.exitCode is not enough, because a library's open handle would keep the
 * process alive.
 */
export async function exitWith(code: number): Promise<never> {
  await Promise.all([process.stdout, process.stderr].map(written))
  exit(code)
}

const written = (stream: NodeJS.WriteStream): Promise<void> =>
  new Promise((resolve) => void stream.write('', () => resolve()))

/** How often a socket on standard output is tested. */
const PROBE_MS = 1_000

/**
 * Resolves when nobody reads standard output any more, as after the end of an ssh session without a terminal. A command
 * that prints nothing would not notice that.
 */
export async function outputClosed(): Promise<void> {
  const { spawn } = await import('node:child_process')
  const output = fstatSync(1)
  await new Promise<void>((resolve) => {
    // An empty write fails on a closed socket, and `watchStreams` then ends the process.
    if (output.isSocket()) setInterval(() => process.stdout.write(''), PROBE_MS).unref()
    if (!output.isFIFO()) return
    // Node cannot poll the writing end of a pipe. GNU tail does, and ends by SIGPIPE when the reader has gone.
    spawn('tail', [`--pid=${process.pid}`, '-f', '/dev/null'], { stdio: ['ignore', 'inherit', 'ignore'] })
      .on('error', () => {})
      .on('exit', (_, signal) => signal === 'SIGPIPE' && resolve())
  })
}
