/**
 * Scheduled backups and drills (`protect.backups`). The VM's host knows the rule, and the peer that the rule names has the place with its
 * secrets. So the host asks that peer again and again to do what is due, and a VM keeps its backups wherever it moves.
 *
 * When the last backup and the last drill were made is read from the place, so neither a restart nor a move makes one early or late.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { must, type Outcome, refuse } from '../../../protocols/outcome.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { attempt, ownRunner, type Routine, spawn, suspend } from '../../base/routine.ts'
import type { Answer } from '../../rpc/operations.ts'
import { ask, askHere } from '../../toolkit/ask.ts'
import type { Job, JobResult } from '../../toolkit/jobs/runner.ts'
import { findPeer, homeNameOf } from '../../toolkit/lookup.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { requireVm } from '../../toolkit/resolver.ts'
import { DEFAULT_BACKUP_KEEP, parseSpan } from '../../vm/protection.ts'
import type { BackupRule } from '../../vm/spec-protection.ts'
import { reportingTo } from '../points/point-jobs.ts'
import { lastScheduled, overdue, scheduleAfter } from './backup-expiry.ts'
import { startVmJob, taskOf } from './backup-jobs.ts'
import type { Turn } from './backup-turns.ts'
import { capture, describeBackup, write } from './create.ts'
import { drill } from './drill.ts'
import { repositoryAt } from './repository.ts'
import type { Context, Handlers } from './context.ts'

const TICK_MS = 1_000
/** Between two looks at the place while a drill runs, or waits for another. */
const DRILL_LOOK_MS = 60_000

/** Runs on each host, for the rules of its VMs. A writer that does not answer holds up no other. */
export const BACKUP_REQUESTS: Loop<Context> = {
  name: 'backup-requests',
  on: 'every-peer',
  // One more pass forgets the faults of the last rule.
  due: (context) => context.backupTurns.isAsking || rulesHere(context).length > 0,
  delayMs: TICK_MS,
  *run(context) {
    const runner = yield* ownRunner()
    for (const { answered, rule, vm } of context.backupTurns.toAsk(rulesHere(context)))
      runner.run(askWriter(context, vm, rule), answered)
    return { restMs: 0, failure: context.backupTurns.whyUnanswered }
  },
}

const rulesHere = ({ points, vms }: Context) =>
  vms
    .grants()
    .filter(({ deleting }) => !deleting)
    .flatMap((grant) =>
      (points.ruleOf(grant).backups ?? []).map((rule) => ({ vm: grant.vm, name: grant.name, rule })),
    )

function* askWriter(context: Context, vm: VmId, rule: BackupRule): Routine<Answer<'backup.tend'>> {
  const { id } = must(findPeer(context, rule.via))
  const writer = context.agreement.mesh.state.peers[id]
  // The writer's site may not know the rule, and would let it sleep.
  if (writer?.sleep !== undefined && writer.draining !== true) {
    const why = 'a rule has it write backups'
    yield* spawn(askHere(context, 'peer.wake', { name: id, why, dryRun: false }))
  }
  return yield* ask(context, id, 'backup.tend', { name: vm, rule })
}

export const BACKUP_SCHEDULE = {
  /** Answers at once, with the failures of earlier turns. */
  'backup.tend'(context, { params: { name: vm, rule } }) {
    const { backupTurns: turns } = context
    const turn = turns.turnOf(vm, rule.to)
    const subject = { vm, rule, turn, repository: repositoryAt(context, rule.to) }
    const endTurn = turns.begin(turn, rule)
    if (endTurn !== undefined) context.bugs.runner('backup.tend').run(tend(context, subject), endTurn)
    return { backup: turns.whyNoBackup(turn, rule), drill: rule.drill === undefined ? '' : turn.drillWhy }
  },

  *'backup.exists'(context, { params: { name: vm, rule } }) {
    const { backups, unreadable } = yield* repositoryAt(context, rule.to).list(vm)
    return { exists: backups.length + unreadable.length > 0 }
  },
} satisfies Handlers

type Subject = {
  readonly vm: VmId
  readonly rule: BackupRule
  readonly turn: Turn
  readonly repository: ReturnType<typeof repositoryAt>
}

/** Makes a backup or starts a drill if one is due. @returns The time until it should look again. */
function* tend(context: Context, subject: Subject): Routine<number> {
  const { repository, rule, turn, vm } = subject
  const { backups } = yield* repository.list(vm)
  const last = lastScheduled(backups)
  const backupInMs = dueInMs(context, last?.storedMs, rule.every)
  if (last === undefined || backupInMs === 0) {
    yield* runBackupJob(context, subject, backups)
    return 0
  }
  if (rule.drill === undefined) return backupInMs
  const lastDrill = yield* repository.lastDrill(vm)
  turn.drillWhy = lastDrill?.why ?? turn.drillWhy
  const drillInMs = dueInMs(context, lastDrill?.atMs, rule.drill)
  if (drillInMs === 0) yield* spawn(startDrill(context, subject, last, msOf(rule.drill)))
  return Math.min(backupInMs, drillInMs || DRILL_LOOK_MS)
}

/** If the last backup or drill seems to be of the future, the next one is due at once. */
function dueInMs({ ports }: Context, lastMs: number | undefined, every: string): number {
  const ageMs = ports.clock.wallMs() - (lastMs ?? -Infinity)
  return ageMs < 0 ? 0 : Math.max(0, msOf(every) - ageMs)
}

const msOf = (span: string): number => parseSpan(span)?.ms ?? Infinity

/** Waits for the end of the job, and fails with it. */
function* runBackupJob(context: Context, subject: Subject, earlier: readonly Backup[]): Routine<JobResult> {
  const vm = yield* requireVm(context, subject.vm)
  const outcome = yield* suspend<Outcome<JobResult>>((ended, runner) => {
    const work = (job: Job) => reportingTo(ended, backUp(context, job, subject, earlier))
    runner.run(startVmJob(context, 'backup', vm, work), (started) => started.ok || ended(started))
  })
  return must(outcome)
}

function* backUp(
  context: Context,
  job: Job,
  subject: Subject,
  earlier: readonly Backup[],
): Routine<JobResult> {
  const { every, keep = DEFAULT_BACKUP_KEEP, to } = subject.rule
  const schedule = scheduleAfter(earlier, msOf(every), keep, Math.round(context.ports.clock.wallMs()))
  const point = yield* capture(context, job, subject.vm)
  const made = yield* write(context, job, to, { point, schedule })
  const pruned = yield* attempt(prune(context, job, subject, overdue([...earlier, made])))
  if (pruned.ok) return describeBackup(made, to)
  const why = `the backup was made, but old ones were not pruned: ${describeFailure(pruned.failure)}`
  refuse({ code: 'BACKUP_PLACE', place: to, why })
}

function* prune(context: Context, job: Job, { repository, rule }: Subject, old: readonly Backup[]): Routine {
  const { backupTurns: turns } = context
  yield* repository.forget(old)
  if (!turns.isSweepDue(rule.to, old.length > 0)) return
  const freedBytes = yield* repository.sweep(taskOf(job))
  if (freedBytes !== undefined) turns.swept(rule.to)
}

function* startDrill(context: Context, subject: Subject, backup: Backup, everyMs: number): Routine {
  const { rule, turn, vm } = subject
  const endDrill = context.backupTurns.beginDrill(turn, everyMs)
  if (endDrill === undefined) return
  const site = homeNameOf(context, vm) ?? ''
  yield* startVmJob(context, 'drill', { name: backup.point.name, site }, (job) => {
    job.atEnd(endDrill)
    return drill(context, job, backup, { path: rule.to, check: rule.check })
  })
}
