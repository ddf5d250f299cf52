/**
 * Ends the process. Use this instead of `process.exit`, which can hang for good (https://github.com/nodejs/node/issues/54918): it
 * waits for V8's compiler threads, and one of them may be waiting for the main thread to collect garbage. That is likely after large
 * buffers were allocated. A peer that hangs there keeps the lock of its data folder, and systemd does not restart it.
 */
import { existsSync } from 'node:fs'

const SHELL = '/bin/sh'

type StandardStream = { readonly _handle?: { setBlocking?(isBlocking: boolean): void } | null }

/** Ends the process after the listeners of `exit` have run as usual. Call it only on the main thread. */
export function exit(code: number): never {
  if (process.platform === 'linux' && existsSync(SHELL)) process.on('exit', exitThroughShell)
  return process.exit(code)
}

/**
 * Replaces the process by a shell that exits, because Node has no `_exit`. With `execve` the kernel ends all other
 * threads, and the shell gives the exit status.
 */
function exitThroughShell(code: number): void {
  // Node makes pipes non-blocking until its own exit. The next command of a script shares them, and would fail with EAGAIN.
  for (const stream of [process.stdin, process.stdout, process.stderr])
    (stream as StandardStream)._handle?.setBlocking?.(true)
  process.execve?.(SHELL, ['sh', '-c', `exit ${code}`], {})
}
