/**
 * Holds a guest while the moment of a snapshot is fixed:
 *
 *   ready ─▶ start the guard ─▶ freeze its file systems ─▶ frozen ─▶ stop its CPUs ─▶ held ─▶ the work ─▶ start the CPUs ─▶ thaw
 *
 * The CPUs are stopped only for the guest's memory, or for a moment that several VMs share; those wait for each other at each stage.
 *
 * Invariant: the guest goes on, whatever becomes of this process. The guard is a shell in a session of its own, and in the guest's control
 * group. It reads a pipe from this process, and runs hold-guard.ts if that closes without a word, or stays silent.
 */
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { extname, join } from 'node:path'
import type { Writable } from 'node:stream'
import { z } from 'zod'
import { describeFailure, failureOf } from '../../../protocols/errors.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import type { Stage, Taken } from '../moment.ts'
import type { Turn } from './disks/captures/capture-turns.ts'
import { qemuFailure, wrongState } from '../common/failures.ts'
import type { GuestAgent } from './guest-agent.ts'
import { continueCpus, isMarked, markPath, type Order, thaw } from './hold-marks.ts'
import type { Qmp } from './qmp.ts'
import { statusOf } from './run-state.ts'
import { unlessAborted, within } from '../common/waits.ts'

/** For the other VMs, at each stage after `ready`. Linux reports a task that waits for a frozen file system after 120 s. */
const MEET_MS = 20_000
/** After this the guard thaws the guest of a peer that hangs. The agent gets a minute to freeze. */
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
  /** Nothing else starts the CPUs meanwhile. */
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

/** From the stage `ready` on. `work` fixes the moment. */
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
    // A frozen agent refuses other commands, so they wait.
    return await guest.agent.alone((agent) => whileFrozen(agent, order, fix))
  } finally {
    guard.end((await isUndone(order)) ? '.' : '')
  }
}

/** A freeze that fails leaves a snapshot as after a power cut. */
async function whileFrozen(agent: Agent, order: Order, fix: () => Promise<void>): Promise<Taken> {
  let whyNotFrozen: string | undefined
  let isFrozen = false
  try {
    // Another program has frozen it, and will thaw it.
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
    // The count shows that the guest was still frozen. After a failure the guard goes on trying.
    const count = await thaw(agent, order).catch((error: unknown) => {
      whyNotFrozen ??= describeFailure(failureOf(error))
      return 0
    })
    if (count > 0) isFrozen = true
  }
  if (isFrozen && whyNotFrozen === undefined) return { isFrozen }
  return { whyNotFrozen: whyNotFrozen ?? 'its agent has kept no file system frozen' }
}

const chardevsSchema = z.array(z.object({ label: z.string(), 'frontend-open': z.boolean() }))

/** Whether a program in the guest has opened the agent's port. A question to an agent that does not run would cost a timeout. */
export const hasAgent = async (qmp: Qmp): Promise<boolean> =>
  chardevsSchema
    .parse(await qmp.execute('query-chardev'))
    .some((each) => each.label === 'agent0' && each['frontend-open'])

const isUndone = async (order: Order): Promise<boolean> =>
  !(await isMarked(order, 'frozen')) && !(await isMarked(order, 'stopped'))

/** Resolves with the guard's pipe, once the end of this peer's service no longer ends it. */
export async function startGuard(
  order: Order,
  { cgroup, name }: Pick<HeldGuest, 'cgroup' | 'name'>,
): Promise<Writable> {
  const program = [process.execPath, '--disable-warning=ExperimentalWarning', PROGRAM, JSON.stringify(order)]
  const child = spawn('/bin/sh', ['-c', GUARD, 'godwit-hold-guard', cgroup, ...program], {
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore'],
    cwd: '/',
    env: { PATH: process.env['PATH'] },
  })
  child.unref()
  child.stdin.on('error', () => {})
  const failed = once(child, 'close').then(() => Promise.reject(qemuFailure(name, 'its guard did not start')))
  await Promise.race([once(child.stdout, 'data'), failed])
  child.stdout.destroy()
  return child.stdin
}
