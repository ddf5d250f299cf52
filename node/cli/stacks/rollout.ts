/**
 * Carries out the plan of a stack:
 *
 *   stop what changes ─▶ one snapshot of all ─▶ in order: change or create, fill, start, wait ─▶ all are steady ─▶ prune
 *
 * Invariant: Godwit takes an update back by itself only if no new process has run, because such a process may have
 * migrated a database. After any other failure the snapshot stays, and the error has the command that restores it.
 */
import { SNAPSHOT_VMS_MAX } from '../../../protocols/limits.ts'
import { envelopeOf, Refused } from '../failures.ts'
import { ANSWER_MS, unfinished } from '../files/kind.ts'
import type { Session } from '../session.ts'
import { follow } from '../waits/job.ts'
import { BEING_FILLED, fill } from './fills.ts'
import type { Member, Shown } from './members.ts'
import { runsOf, start, type Started, stop, untilReady } from './power.ts'

export type Rollout = {
  readonly session: Session
  readonly site: string
  /** The members, each after those that it depends on. */
  readonly members: readonly Member[]
  /** The containers that have left the file, and are to be deleted. */
  readonly pruned: readonly Shown[]
  /** The host for new containers. */
  readonly host: string | undefined
  /** The stored form of each member's user data. */
  readonly userData: ReadonlyMap<Member, string>
}

const SNAPSHOT = 'before-apply-'
/** The number of those snapshots that a container keeps after an update has succeeded. */
const SNAPSHOTS_KEPT = 3

/** An update of one container that has begun, with what is needed to take it back. */
type Begun = {
  readonly member: Member
  readonly name: string
  readonly runs: string | undefined
  readonly userData?: string | undefined
}

/** Whether a container is meant to run, and does not. A job that has ended is not. */
export const isDown = ({ spec, vm }: Shown): boolean =>
  vm.state === 'failed' || (vm.wanted === 'stopped' && spec.readyWhen !== 'done')

export async function rollOut(rollout: Rollout): Promise<void> {
  const { members, pruned, session } = rollout
  const existing = [...members.flatMap(({ live }) => live ?? []), ...pruned]
  const ending = [...members.flatMap(({ isReplaced, live }) => (isReplaced && live) || []), ...pruned]
  const ran = ending.filter(({ vm }) => vm.wanted === 'running')
  const begun: Begun[] = []
  let snapshot: string | undefined
  try {
    for (const { vm } of ran.toReversed()) await stop(session, vm.id)
    if (ending.length > 0) snapshot = await takeSnapshot(session, existing)
    await bringUp(rollout, begun)
  } catch (error) {
    throw await afterFailure(rollout, error, { begun, ran, snapshot, existing })
  }
  for (const { vm } of pruned) await session.get('vm.delete', { name: vm.id }, session.timeoutMs)
  if (snapshot !== undefined)
    for (const { live } of members) if (live) await dropOldSnapshots(session, live.vm.id)
}

async function bringUp(rollout: Rollout, begun: Begun[]): Promise<void> {
  const { members, session, site } = rollout
  const isUpdate = members.some(({ isReplaced }) => isReplaced)
  const started: Started[] = []
  for (const member of members) {
    const { isReplaced, live, pending, spec } = member
    const name = live?.vm.id ?? (await create(rollout, member))
    const userData = live && member.hasNewUserData ? await storedUserData(session, name) : undefined
    if (isReplaced) begun.push({ member, name, runs: await runsOf(session, name), userData })
    if (live !== undefined) await change(rollout, member, name)
    if (pending.length > 0 || live?.spec.barred === BEING_FILLED) await fill(session, name, pending)
    // A job runs again with each update of its stack, as it does in Docker.
    const isDue =
      isReplaced || (live !== undefined && isDown(live)) || (isUpdate && spec.readyWhen === 'done')
    if (!isDue || session.values['start'] === false) continue
    session.note(`starting ${member.name}`)
    const own = await start(session, `${site}/${member.name}`)
    started.push(own)
    if (spec.readyWhen !== undefined) await untilReady(session, own, false)
  }
  if (!session.has('detach')) for (const each of started) await untilReady(session, each, true)
}

async function create({ host, session, site, userData }: Rollout, member: Member): Promise<string> {
  const spec = { ...member.spec, cloudInit: { userData: userData.get(member) ?? '' } }
  return (await session.get('vm.create', { site, host, start: false, spec }, ANSWER_MS)).id
}

async function change({ session, userData }: Rollout, member: Member, name: string): Promise<void> {
  const { changes, hasNewUserData } = member
  if (Object.keys(changes).length > 0) await session.get('vm.set', { name, changes }, ANSWER_MS)
  if (hasNewUserData)
    await session.get('vm.set-user-data', { name, userData: userData.get(member) ?? '' }, ANSWER_MS)
}

const storedUserData = (session: Session, name: string): Promise<string | undefined> =>
  session.get('vm.user-data', { name }, ANSWER_MS).then(
    ({ userData }) => userData,
    () => undefined,
  )

async function takeSnapshot(session: Session, all: readonly Shown[]): Promise<string> {
  const snapshot =
    SNAPSHOT +
    new Date(session.io.nowMs())
      .toISOString()
      .replaceAll(/[-:]|\..*/g, '')
      .replace('T', '-')
  session.note(`making the snapshot ${snapshot}`)
  for (let at = 0; at < all.length; at += SNAPSHOT_VMS_MAX) {
    const names = all.slice(at, at + SNAPSHOT_VMS_MAX).map(({ vm }) => vm.id)
    const { job } = await (names.length === 1
      ? session.get('vm.snapshot', { name: names[0], snapshot })
      : session.get('vm.snapshot.group', { names, snapshot }))
    const end = await follow(session, job, {})
    if ('exit' in end) unfinished('the snapshot was not made', end.exit)
  }
  return snapshot
}

async function dropOldSnapshots(session: Session, name: string): Promise<void> {
  const { points } = await session.get('point.list', { name, snapshots: true })
  const own = points.map(({ snapshot }) => snapshot).filter((each) => each.startsWith(SNAPSHOT))
  for (const point of own.toSorted().slice(0, -SNAPSHOTS_KEPT))
    await session
      .get('vm.snapshot.delete', { name, point })
      .catch((error: Error) => session.warn([`snapshot ${point} stays: ${error.message}`]))
}

type Progress = {
  readonly begun: readonly Begun[]
  /** The containers that were stopped for the update. */
  readonly ran: readonly Shown[]
  readonly snapshot: string | undefined
  readonly existing: readonly Shown[]
}

/** Takes the update back if that is safe, and returns the error to report. */
async function afterFailure({ session }: Rollout, error: unknown, progress: Progress): Promise<unknown> {
  const { begun, existing, ran, snapshot } = progress
  const failure = envelopeOf(error, session.peer)
  const report = (outcome: string, next: string): Refused =>
    new Refused({ ...failure, code: 'UNFINISHED', message: `${failure.message}; ${outcome}`, next })
  const logs = `godwit vm logs ${begun.at(-1)?.member.name ?? ''}`
  if (snapshot === undefined && ran.length === 0) return error
  const restore = `godwit vm snapshot restore ${existing.map(({ vm }) => vm.name).join()} ${snapshot}`
  const hasRun = async (): Promise<boolean> => {
    for (const { name, runs } of begun)
      if (runs === undefined || (await runsOf(session, name)) !== runs) return true
    return false
  }
  try {
    // A new container is in no snapshot, and must not work on the restored data.
    for (const { member, name } of begun) if (member.live === undefined) await stop(session, name, true)
    // The evidence counts only once no retry of the host can start the process.
    if (!(await hasRun())) for (const { name } of begun) await stop(session, name, true)
    if (await hasRun())
      return report(
        'a new process has run, and may have changed its data, so nothing was taken back',
        restore,
      )
    for (const { member, name, userData } of begun.filter((each) => each.member.live)) {
      if (userData !== undefined) await session.get('vm.set-user-data', { name, userData }, ANSWER_MS)
      if (Object.keys(member.undo).length > 0)
        await session.get('vm.set', { name, changes: member.undo }, ANSWER_MS)
    }
    for (const { vm } of ran) await start(session, vm.id)
    return report(
      'no new process has run, so the stack is back as it was',
      begun.length > 0 ? logs : failure.next,
    )
  } catch (next) {
    const outcome = `taking it back has failed too: ${envelopeOf(next, session.peer).message}`
    return report(
      outcome,
      snapshot === undefined ? `godwit vm start ${ran.map(({ vm }) => vm.name).join(' ')}` : restore,
    )
  }
}
