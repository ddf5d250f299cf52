/**
 * Ends the process after its output is written. A pipe buffers 64 KiB; process.exit would discard the rest. A closed pipe
 * (`| head`) is not a failure; a full disk is.
 */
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
