/** Runs qemu-nbd for a test. */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'

/** Ends with the test. @returns Path of the socket that it listens on, in `folder`. */
export function serve(t: ExecutionContext, folder: string, args: readonly string[]): string {
  const socketPath = join(folder, 'served')
  const pidFile = join(folder, 'served.pid')
  const always = ['--fork', `--pid-file=${pidFile}`, '--persistent', `--socket=${socketPath}`]
  execFileSync('qemu-nbd', [...always, ...args], { stdio: 'ignore' })
  const pid = Number(readFileSync(pidFile, 'utf8'))
  t.teardown(() => {
    try {
      process.kill(pid, 'SIGKILL')
    } catch {
      // The test may have killed it.
    }
  })
  return socketPath
}
