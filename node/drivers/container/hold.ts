/**
 * Holds a container still while a snapshot is taken: its processes are frozen, and all their writes are flushed to its
 * disks. The file systems themselves are not frozen, because a process that waits for a frozen file system cannot be
 * killed, and the freeze outlives every mount.
 *
 * Invariant: the container resumes, whatever happens to this process. A guard process in its own session thaws the
 * container when the guard's pipe closes.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closingOthers } from '../../../protocols/descriptors.ts'
import { runProgram } from '../../base/program.ts'
import { qemuFailure } from '../common/failures.ts'
import { unlessAborted } from '../common/waits.ts'
import type { Taken } from '../moment.ts'
import type { Turn } from '../qemu/disks/captures/capture-turns.ts'
import { meet } from '../qemu/hold.ts'
import { freeze, freezerOf, isFrozen } from './groups.ts'

/**
 * The time after which a separate guard process thaws a container that was frozen for a snapshot, even if the peer
 * hangs.
 */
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
  // The first sync flushes most data while the container is still running.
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
  const guard = spawn(
    ...closingOthers('/bin/sh', ['-c', GUARD, 'godwit-hold-guard', freezer.off, freezer.path], {
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
      cwd: '/',
      env: { PATH: process.env['PATH'] },
    }),
  )
  await once(guard, 'spawn')
  const ended = once(guard, 'exit')
  return () => {
    guard.stdin.destroy()
    return ended
  }
}
