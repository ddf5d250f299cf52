/**
 * Gives the thread that renews leases and votes precedence over the guests of its host. Linux sets priorities for each
 * thread, and `chrt --reset-on-fork` keeps the raised priority from being inherited: guests, programs and the threads
 * for files keep the usual priority.
 */
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { setPriority } from 'node:os'
import { statFields } from './processes.ts'
import { runProgram } from './program.ts'

/**
 * The nice value of the main thread, which gives it the weight of nine normal threads. A higher priority would let a
 * transfer starve the guests of a host with one core.
 */
const NICE = -10

/** Raises the priority of the main thread. Rejects unless the peer runs as root. */
export async function takePrecedence(): Promise<void> {
  await runProgram(['chrt', '--reset-on-fork', '--other', '--pid', '0', String(process.pid)])
  setPriority(NICE)
  // V8's helper threads get the same priority, because a garbage collection stops the main thread until they have done
  // their part.
  for (const thread of await readdir('/proc/self/task')) {
    const name = await readFile(`/proc/self/task/${thread}/comm`, 'latin1').catch(() => '')
    if (name === 'V8Worker\n') setPriority(Number(thread), NICE)
  }
  // Outside a control group, Linux may divide the CPU among sessions first (autogroup), and each guest has its own
  // session. So the peer raises its session's priority too, unless the session is a terminal's.
  const [, , , session] = statFields(await readFile('/proc/self/stat', 'latin1'))
  if (Number(session) === process.pid) await writeFile('/proc/self/autogroup', String(NICE))
}
