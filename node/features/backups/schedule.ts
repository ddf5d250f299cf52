/**
 * Runs scheduled backups and drills (`protect.backups`). The VM's host knows the rule, and the peer that the rule names
 * (the writer) has the repository and its secrets. So the host regularly asks the writer to do whatever is due, and a
 * VM's backups continue wherever it moves. While the writer is lost, the host asks its stand-in.
 *
 * The times of the last backup and the last drill are read from the repository, so neither a restart nor a move shifts
 * the schedule.
 *
 * A site's rule also covers its free volumes and images (free-volumes.ts). Each peer of the site asks for those, and so
 * can report a failure.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import { PROTECTED_SITES } from '../../../protocols/features.ts'
import { siteIdOfVm } from '../../../protocols/ids.ts'
import { must, type Outcome, refuse } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import { parseTime } from '../../../protocols/rate/schedule.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { positionAfter } from '../../../storage/backup/order.ts'
import { attempt, attemptIsolated, ownRunner, type Routine, spawn, waitFor } from '../../base/routine.ts'
import type { Answer } from '../../rpc/operations.ts'
import { homeOf } from '../../state/mesh.ts'
import { fullName } from '../../state/peer-names.ts'
import { ask, askHere } from '../../toolkit/ask.ts'
import { findStandIn } from '../../toolkit/backup-writers.ts'
import type { Job, JobResult } from '../../toolkit/jobs/runner.ts'
import { findPeer, homeNameOf } from '../../toolkit/lookup.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { catchUpBriefly, requireVm } from '../../toolkit/resolver.ts'
import { DEFAULT_BACKUP_KEEP } from '../../vm/protection/protection.ts'
import { siteRule } from '../../vm/protection/site-rule.ts'
import type { BackupRule } from '../../vm/spec/spec-protection.ts'
import { reportingTo } from '../points/point-jobs.ts'
import { lastScheduled, nextMs, overdue, scheduleAfter } from './backup-expiry.ts'
import { startVmJob, taskOf } from './backup-jobs.ts'
import { type DueTurn, msOf, type Subject, type WriterAnswer } from './backup-turns.ts'
import { capture, describeBackup, fetchVolume, predecessors, write } from './create.ts'
import { drill } from './drill.ts'
import { speakAgainst } from './findings.ts'
import { isSaved, labelOf, type Savable, savableVolumes, savedFields, volumeIdOf } from './free-volumes.ts'
import { offer } from './offers.ts'
import { turnEnded } from './pings.ts'
import { inSlot } from './repository-slots.ts'
import { repositoryAt } from './repository.ts'
import { savableImages } from './site-images.ts'
import type { Context, Handlers } from './context.ts'

const TICK_MS = 1_000
/**
 * The interval at which the backup repository is checked while a drill (a test restore) runs, or waits for another
 * drill.
 */
const DRILL_LOOK_MS = 60_000

/**
 * The loop with which each host polls the backup writers of its VMs. A writer that does not answer delays no other
 * writer.
 */
export const BACKUP_REQUESTS: Loop<Context> = {
  name: 'backup-requests',
  on: 'every-peer',
  // After the last backup rule is removed, `isAsking` makes this loop run once more, which clears that rule's faults.
  due: (context) => context.backupTurns.isAsking || rulesHere(context).length > 0,
  delayMs: TICK_MS,
  *run(context) {
    const runner = yield* ownRunner()
    for (const wanted of context.backupTurns.toAsk(rulesHere(context)))
      runner.run(askWriter(context, wanted), wanted.answered)
    return { restMs: 0, failure: context.backupTurns.whyUnanswered }
  },
}

const rulesHere = (context: Context) => [...rulesOfVms(context), ...rulesOfVolumes(context)]

const rulesOfVms = ({ points, vms }: Context) =>
  vms
    .grants()
    .filter(({ deleting }) => !deleting)
    .flatMap((grant) =>
      (points.ruleOf(grant).backups ?? []).map((rule) => ({ vm: grant.vm, name: grant.name, rule })),
    )

function rulesOfVolumes(context: Context) {
  const { backups = [] } = siteRule(context.agreement.site.state.protect)
  return (backups.length === 0 ? [] : savablesHere(context)).flatMap((volume) => {
    const named = { vm: volumeIdOf(context.config.identity.site, volume), name: labelOf(volume) }
    return backups.map(({ check: _check, drill: _drill, ...rule }) => ({ ...named, rule, volume }))
  })
}

function savablesHere({ agreement: { mesh, site }, config, ports }: Context): Savable[] {
  const hasSetups = Math.min(mesh.level, site.level) >= PROTECTED_SITES
  const has = (image: string): boolean => hasSetups && ports.manifests.has(image)
  return [...savableVolumes(site.state), ...savableImages(site.state, config.identity.peer, has)]
}

function* askWriter(context: Context, { rule, vm, volume }: Subject): Routine<WriterAnswer> {
  // A peer whose log lags would have an earlier content stored as the volume's newest backup.
  if (volume !== undefined && !(yield* isCurrent(context, volume)))
    return { backup: '', drill: '', isPending: true }
  const standIn = yield* findStandIn(context, rule)
  const id = standIn ?? must(findPeer(context, rule.via)).id
  const writer = context.agreement.mesh.state.peers[id]
  // If the host that writes the backups sleeps to save power, the VM's host wakes it, because the sleeping host's own
  // site may not know the backup rule.
  if (writer?.sleep !== undefined && writer.draining !== true) {
    const why = 'a rule has it write backups'
    yield* spawn(askHere(context, 'peer.wake', { name: id, why, dryRun: false }))
  }
  const order = { name: vm, rule, ...(context.agreement.site.state.restore && { keepsAll: true }) }
  const answer = yield* volume === undefined
    ? ask(context, id, 'backup.tend', order)
    : ask(context, id, 'backup.tend-volume', { ...order, volume, ...(volume.isImage && { isImage: true }) })
  return { ...answer, standIn: standIn && fullName(context.agreement.mesh.state, standIn) }
}

function* isCurrent(context: Context, volume: Savable): Routine<boolean> {
  if (!(yield* catchUpBriefly(context, 'site'))) return false
  return savablesHere(context).some(
    (each) => labelOf(each) === labelOf(volume) && each.content?.image === volume.content?.image,
  )
}

export const BACKUP_SCHEDULE = {
  /** Queues any due work for a VM's backup rule. Answers at once, with the failures of earlier runs. */
  'backup.tend'(context, { params: { keepsAll, name: vm, rule } }) {
    const answer = request(context, { vm, rule, keepsAll })
    // A host that has just restarted lacks the findings, and would count a backup that they speak against.
    const { newestMs: _, ...whys } = answer
    return speakAgainst(context.findings.of(vm), rule.to) ? whys : answer
  },

  'backup.tend-volume'(context, { params: { isImage, keepsAll, name: vm, rule, volume: record } }) {
    const volume = { ...record, isImage }
    const site = siteIdOfVm(vm)
    // The named host is trusted with the volume's image as far as its site is, so it must belong to the asking site.
    const isAtSite =
      volume.content === undefined || context.agreement.mesh.state.peers[volume.host ?? '']?.site === site
    if (vm !== volumeIdOf(site, volume) || !isAtSite)
      refuse({ code: 'FRAME_INVALID', at: 'volume', expected: 'one of that site' })
    return request(context, { vm, rule, volume, keepsAll })
  },

  *'backup.exists'(context, { params: { name: vm, rule } }) {
    const { backups, unreadable } = yield* repositoryAt(context, rule.to).list(vm)
    return { exists: backups.length + unreadable.length > 0 }
  },
} satisfies Handlers

function request(context: Context, subject: Subject): Answer<'backup.tend-volume'> {
  // This call throws on a peer without backup support, before anything is queued.
  repositoryAt(context, subject.rule.to)
  const answer = context.backupTurns.request(subject, homeOf(context.agreement.mesh.state, subject.vm).site)
  context.loops.wake(SCHEDULED_BACKUPS.name)
  return answer
}

/**
 * The loop that makes the queued backups on the peer that has the repository. A failure is also passed to the VM's
 * host, which reports it.
 */
export const SCHEDULED_BACKUPS: Loop<Context> = {
  name: 'scheduled-backups',
  on: 'every-peer',
  due: ({ backupTurns }) => backupTurns.admitted(),
  delayMs: 0,
  isFailing: ({ backupTurns }) => backupTurns.isFailing(),
  *run(context, key) {
    const subject = context.backupTurns.begin(key)
    const outcome = yield* attemptIsolated(tend(context, subject))
    if (outcome.ok && outcome.value === 'first') return context.backupTurns.requeueAsFirst(subject)
    context.backupTurns.end(subject, outcome as Outcome<number>)
    must(outcome)
    turnEnded(context, subject)
  },
}

/**
 * Makes a backup or starts a drill (a test restore), whichever is due. Returns the time until the next check, or `first`
 * if the turn needs the slot of a first backup.
 */
function* tend(context: Context, subject: DueTurn): Routine<number | 'first'> {
  const { rule, turn, vm, volume } = subject
  const repository = repositoryAt(context, rule.to)
  const { backups } = yield* inSlot(context, rule.to, 'read', repository.list(vm))
  turn.newestMs = backups.at(-1)?.point.atMs
  offer(context, rule.to)
  const last = lastScheduled(backups)
  turn.scheduled = last && { storedMs: last.storedMs, overdueMs: overdueMs(context, last.storedMs, rule) }
  turn.isSaved = volume !== undefined && isSaved(volume, backups.at(-1))
  if (turn.isSaved) return Infinity
  if (backups.length === 0 && !turn.isFirst) return 'first'
  const backupInMs = dueInMs(context, last?.storedMs, rule)
  if (last === undefined || backupInMs === 0) {
    yield* runBackupJob(context, subject, backups)
    return 0
  }
  if (volume !== undefined) return backupInMs
  const lastDrill = yield* inSlot(context, rule.to, 'read', repository.lastDrill(vm))
  turn.drilledMs = lastDrill?.why === '' ? lastDrill.atMs : undefined
  if (rule.drill === undefined) return backupInMs
  turn.drillWhy = lastDrill?.why ?? turn.drillWhy
  const drillInMs = dueInMs(context, lastDrill?.atMs, { every: rule.drill })
  if (drillInMs === 0) yield* spawn(startDrill(context, subject, last, msOf(rule.drill)))
  return Math.min(backupInMs, drillInMs || DRILL_LOOK_MS)
}

/** Returns the time until the next backup or drill. If the last run is dated in the future, the next run is due at once. */
function dueInMs(
  { config, ports }: Context,
  lastMs: number | undefined,
  { at, every }: Pick<BackupRule, 'at' | 'every'>,
): number {
  const nowMs = ports.clock.wallMs()
  if (lastMs === undefined || lastMs > nowMs) return 0
  return Math.max(0, nextMs(lastMs, msOf(every), parseTime(at ?? ''), config.limits.wallTime) - nowMs)
}

/**
 * Returns the time from which a backup does not count for a complete run (pings.ts). With a time of day all VMs are due
 * together. Without one each has its own rhythm, and some VM may be due at any moment, so each gets a second interval.
 */
function overdueMs({ config }: Context, storedMs: number, { at, every }: BackupRule): number {
  const minute = parseTime(at ?? '')
  return nextMs(storedMs, msOf(every) * (minute === undefined ? 2 : 1), minute, config.limits.wallTime)
}

/** Starts a backup job and waits for its end. Fails if the job fails. */
function* runBackupJob(context: Context, subject: DueTurn, earlier: readonly Backup[]): Routine {
  const runner = yield* ownRunner()
  const { rule, volume } = subject
  const vm =
    volume === undefined
      ? yield* requireVm(context, subject.vm)
      : { id: subject.vm, name: labelOf(volume), site: homeNameOf(context, subject.vm) ?? '' }
  const followed =
    earlier.length > 0 ? earlier : yield* inSlot(context, rule.to, 'read', predecessors(context, rule.to, vm))
  yield* waitFor<JobResult>((done) => {
    const work = (job: Job) => reportingTo(done, backUp(context, job, subject, followed))
    runner.run(startVmJob(context, 'backup', vm, work), (started) => started.ok || done(started))
  })
}

function* backUp(
  context: Context,
  job: Job,
  subject: DueTurn,
  followed: readonly Backup[],
): Routine<JobResult> {
  const { vm, volume } = subject
  const point = yield* volume === undefined
    ? capture(context, job, vm)
    : fetchVolume(context, job, vm, volume)
  const kind = subject.turn.isFirst ? 'first' : 'later'
  return yield* inSlot(context, subject.rule.to, kind, store(context, job, subject, point, followed), job)
}

/** Writes a scheduled backup, and deletes the backups that it makes expire. */
function* store(
  context: Context,
  job: Job,
  subject: DueTurn,
  point: Point,
  followed: readonly Backup[],
): Routine<JobResult> {
  const earlier = followed.filter((each) => each.point.vm === subject.vm)
  const { every, keep = DEFAULT_BACKUP_KEEP, to } = subject.rule
  const schedule = scheduleAfter(earlier, msOf(every), keep, Math.round(context.ports.clock.wallMs()))
  const volume = subject.volume && { volume: savedFields(subject.volume) }
  const position = positionAfter(followed, point)
  const made = yield* write(context, job, to, { point, position, schedule, ...volume })
  subject.turn.newestMs = made.point.atMs
  context.findings.record(subject.vm, { kind: 'backup', to })
  const pruned = yield* attempt(prune(context, job, to, subject.keepsAll ? [] : overdue([...earlier, made])))
  if (pruned.ok) return describeBackup(made, to)
  const why = `the backup was made, but old ones were not pruned: ${describeFailure(pruned.failure)}`
  refuse({ code: 'BACKUP_PLACE', place: to, why })
}

function* prune(context: Context, job: Job, place: string, old: readonly Backup[]): Routine {
  const { backupTurns: turns } = context
  const repository = repositoryAt(context, place)
  yield* repository.forget(old)
  if (!turns.isSweepDue(place, old.length > 0)) return
  const swept = yield* repository.sweep(taskOf(job))
  if (swept !== undefined) turns.swept(place)
}

function* startDrill(context: Context, subject: DueTurn, backup: Backup, everyMs: number): Routine {
  const { rule, turn, vm } = subject
  const endDrill = context.backupTurns.beginDrill(turn, everyMs)
  if (endDrill === undefined) return
  const site = homeNameOf(context, vm) ?? ''
  yield* startVmJob(context, 'drill', { name: backup.point.name, site }, (job) => {
    job.atEnd(endDrill)
    return drill(context, job, backup, { path: rule.to, check: rule.check })
  })
}
