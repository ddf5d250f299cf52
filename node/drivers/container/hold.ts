/**
 * Holds a container while the moment of a snapshot is fixed: its processes are frozen, and all that they have written is on its disks.
 * The file systems themselves are not frozen: a process that waits for one cannot be killed, and the freeze outlives every mount.
 *
 * Invariant: the container goes on, whatever becomes of this process. A guard in a session of its own thaws it when its pipe closes.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { runProgram } from '../../base/program.ts'
import { qemuFailure } from '../common/failures.ts'
import { unlessAborted } from '../common/waits.ts'
import type { Taken } from '../moment.ts'
import type { Turn } from '../qemu/disks/captures/capture-turns.ts'
import { meet } from '../qemu/hold.ts'
import { freeze, freezerOf, isFrozen } from './groups.ts'

/** After this the guard thaws the container of a peer that hangs. */
const GUARD_S = 90
const GUARD = `trap '' TERM; timeout -s KILL ${GUARD_S} cat; echo "$1" >"$2"`

type Held = {
  readonly name: string
  readonly groups: readonly string[]
  readonly mounts: readonly string[]
  readonly isPaused: boolean
}

export async function hold(
  { groups, isPaused, mounts, name }: Held,
  turn: Turn,
  work: () => Promise<void>,
): Promise<Taken> {
  const sync = (): Promise<string | undefined> =>
    unlessAborted(
      turn.signal,
      runProgram(['sync', '--file-system', ...mounts]).then(
        () => undefined,
        (error: Error) => `sync has failed: ${error.message}`,
      ),
    )
  // Most is written while it still runs.
  await sync()
  const thaw = isPaused ? undefined : await startGuard(groups)
  try {
    if (!(isPaused || (thaw && (await freeze(groups)))))
      throw qemuFailure(name, 'its processes cannot be frozen now')
    const fault = await sync()
    await meet(turn, 'frozen')
    await meet(turn, 'held')
    await work()
    const whyNotFrozen = isFrozen(groups) ? fault : `it was held for more than ${GUARD_S} s`
    return whyNotFrozen === undefined ? { isFrozen: true } : { whyNotFrozen }
  } finally {
    await thaw?.()
  }
}

async function startGuard(groups: readonly string[]): Promise<(() => Promise<unknown>) | undefined> {
  const freezer = freezerOf(groups)
  if (freezer === undefined) return undefined
  const guard = spawn('/bin/sh', ['-c', GUARD, 'godwit-hold-guard', freezer.off, freezer.path], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
    cwd: '/',
    env: { PATH: process.env['PATH'] },
  })
  await once(guard, 'spawn')
  const ended = once(guard, 'exit')
  return () => {
    guard.stdin.destroy()
    return ended
  }
}
