/**
 * Gives the thread that renews leases and votes precedence over the guests of its host. Linux sets priorities for each thread, and
 * `chrt --reset-on-fork` keeps this one from being inherited: guests, programs and the threads for files keep the usual priority.
 */
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { setPriority } from 'node:os'
import { statFields } from './processes.ts'
import { runProgram } from './program.ts'

/** Weighs as much as nine busy threads. More would let a transfer starve the guests of a host with one core. */
const NICE = -10

/** Rejects unless the peer is root. */
export async function takePrecedence(): Promise<void> {
  await runProgram(['chrt', '--reset-on-fork', '--other', '--pid', '0', String(process.pid)])
  setPriority(NICE)
  // A garbage collection stops the main thread until V8's helper threads have done their part.
  for (const thread of await readdir('/proc/self/task')) {
    const name = await readFile(`/proc/self/task/${thread}/comm`, 'latin1').catch(() => '')
    if (name === 'V8Worker\n') setPriority(Number(thread), NICE)
  }
  // Outside a control group, Linux may share the CPU among sessions first, and each guest has its own. A terminal's is left alone.
  const [, , , session] = statFields(await readFile('/proc/self/stat', 'latin1'))
  if (Number(session) === process.pid) await writeFile('/proc/self/autogroup', String(NICE))
}
