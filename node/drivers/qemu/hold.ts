/**
 * Freezes or pauses a guest while the point in time of a snapshot is fixed:
 *
 *   ready ─▶ start the guard ─▶ freeze its file systems ─▶ frozen ─▶ stop its CPUs ─▶ held ─▶ the work ─▶ start the CPUs ─▶ thaw
 *
 * The CPUs are stopped only to save the guest's memory, or for a snapshot of several VMs. Those VMs wait for each other
 * at each stage.
 *
 * Invariant: the guest resumes, whatever becomes of this process. The guard is a shell in a session of its own, and in
 * the guest's control group. It reads a pipe from this process, and runs hold-guard.ts if the pipe closes without a
 * byte, or stays silent for GUARD_S.
 */
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { extname, join } from 'node:path'
import type { Writable } from 'node:stream'
import { closingOthers } from '../../../protocols/descriptors.ts'
import { describeFailure, failureOf } from '../../../protocols/errors.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import type { Stage, Taken } from '../moment.ts'
import { hasAgent } from './agent/agent-port.ts'
import type { Turn } from './disks/captures/capture-turns.ts'
import { qemuFailure, wrongState } from '../common/failures.ts'
import type { GuestAgent } from './agent/guest-agent.ts'
import { continueCpus, isMarked, markPath, type Order, thaw } from './hold-marks.ts'
import type { Qmp } from './qmp.ts'
import { statusOf } from './run-state.ts'
import { unlessAborted, within } from '../common/waits.ts'

/**
 * The time to wait for the other VMs of a snapshot at each stage after `ready`. Linux reports a task as hung when it
 * has waited 120 s for a frozen file system.
 */
const MEET_MS = 20_000
/**
 * The seconds after which the guard process (hold-guard.ts) thaws the guest of a hung peer. They include the minute
 * that the agent gets to freeze.
 */
const GUARD_S = 90

const PROGRAM = join(import.meta.dirname, `hold-guard${extname(import.meta.filename)}`)
const GUARD = `
cgroup=$1; shift
[ -z "$cgroup" ] || echo 0 >"$cgroup/cgroup.procs"
echo
word=$(timeout ${GUARD_S} head -c 1)
[ $? != 124 ] || { "$@" late </dev/null; word=$(head -c 1); }
[ -n "$word" ] || exec "$@"`

export type HeldGuest = {
  readonly name: string
  readonly qmp: Qmp
  readonly agent: GuestAgent
  readonly cgroup: string
  readonly order: Order
  /** Runs `work` in the guest's command queue, so that nothing else resumes the CPUs meanwhile. */
  readonly inTurn: (work: () => Promise<void>) => Promise<void>
}

type Agent = Pick<GuestAgent, 'execute'>

export async function meet({ moment, signal }: Turn, stage: Stage): Promise<void> {
  const { meet: wait } = moment
  if (wait === undefined) return
  const met = (): Promise<void> =>
    unlessAborted(
      signal,
      toPromise<void>((go) => wait(stage, go)),
    )
  await (stage === 'ready' ? met() : within('the wait for the other VMs of the snapshot', MEET_MS, met))
}

/**
 * Runs `work`, which fixes the snapshot's point in time, while the guest is frozen or paused as required. The caller
 * must have passed the stage `ready`.
 */
export async function hold(guest: HeldGuest, turn: Turn, work: () => Promise<void>): Promise<Taken> {
  const { name, qmp } = guest
  const { freeze, memory, meet: isShared } = turn.moment
  const isRunning = (await statusOf(qmp)) === 'running'
  if (memory && !isRunning) throw wrongState(name, 'paused', 'saved with its memory')
  const stops = isRunning && (memory === true || isShared !== undefined)
  const freezes = isRunning && freeze === true && !memory && (await hasAgent(qmp))
  const order = { ...guest.order, token: guest.order.token + randomUUID() }
  const fix = async (): Promise<void> => {
    turn.signal.throwIfAborted()
    await meet(turn, 'frozen')
    const held = (): Promise<void> => meet(turn, 'held').then(work)
    if (!stops) return held()
    await guest.inTurn(async () => {
      try {
        await writeFile(markPath(order, 'stopped'), order.token).then(() => qmp.execute('stop'))
        await held()
      } finally {
        await continueCpus(qmp, order)
      }
    })
  }
  if (!stops && !freezes) return fix().then(() => ({}))
  const guard = await startGuard(order, guest)
  try {
    if (!freezes) return await fix().then(() => ({}))
    // Other commands to the agent wait, because the agent refuses them during a freeze.
    return await guest.agent.alone((agent) => whileFrozen(agent, order, fix))
  } finally {
    guard.end((await isUndone(order)) ? '.' : '')
  }
}

/**
 * Runs `fix` while the guest's file systems are frozen. If the freeze fails, `fix` still runs, and the snapshot is only
 * crash-consistent.
 */
async function whileFrozen(agent: Agent, order: Order, fix: () => Promise<void>): Promise<Taken> {
  let whyNotFrozen: string | undefined
  let isFrozen = false
  try {
    // If another program has already frozen the file systems, the thaw is left to that program.
    isFrozen = (await agent.execute('guest-fsfreeze-status')) === 'frozen'
    if (!isFrozen) {
      await writeFile(markPath(order, 'frozen'), order.token)
      await agent.execute('guest-fsfreeze-freeze')
    }
  } catch (error) {
    whyNotFrozen = describeFailure(failureOf(error))
  }
  try {
    await fix()
  } finally {
    // A positive count of thawed file systems proves that they were still frozen. If the thaw fails, the guard process
    // (hold-guard.ts) keeps retrying.
    const count = await thaw(agent, order).catch((error: unknown) => {
      whyNotFrozen ??= describeFailure(failureOf(error))
      return 0
    })
    if (count > 0) isFrozen = true
  }
  if (isFrozen && whyNotFrozen === undefined) return { isFrozen }
  return { whyNotFrozen: whyNotFrozen ?? 'its agent has kept no file system frozen' }
}

const isUndone = async (order: Order): Promise<boolean> =>
  !(await isMarked(order, 'frozen')) && !(await isMarked(order, 'stopped'))

/**
 * Starts the guard process, which resumes the guest if this peer dies. Resolves with its pipe once stopping the peer's
 * service can no longer kill the guard.
 */
export async function startGuard(
  order: Order,
  { cgroup, name }: Pick<HeldGuest, 'cgroup' | 'name'>,
): Promise<Writable> {
  const program = [process.execPath, '--disable-warning=ExperimentalWarning', PROGRAM, JSON.stringify(order)]
  const child = spawn(
    ...closingOthers('/bin/sh', ['-c', GUARD, 'godwit-hold-guard', cgroup, ...program], {
      detached: true,
      stdio: ['pipe', 'pipe', 'ignore'],
      cwd: '/',
      env: { PATH: process.env['PATH'] },
    }),
  )
  child.unref()
  child.stdin.on('error', () => {})
  const failed = once(child, 'close').then(() => Promise.reject(qemuFailure(name, 'its guard did not start')))
  await Promise.race([once(child.stdout, 'data'), failed])
  child.stdout.destroy()
  return child.stdin
}
