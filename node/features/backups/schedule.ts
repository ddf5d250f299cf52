/**
 * Scheduled backups and drills (`protect.backups`). The VM's host knows the rule, and the peer that the rule names has the place with its
 * secrets. So the host asks that peer again and again to do what is due, and a VM keeps its backups wherever it moves.
 *
 * When the last backup and the last drill were made is read from the place, so neither a restart nor a move makes one early or late.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { Tasks } from '../../base/tasks.ts'
import { lastScheduled, overdue, scheduleAfter } from './backup-expiry.ts'
import type { Turn } from './backup-turns.ts'
import { DEFAULT_BACKUP_KEEP, parseSpan } from '../../vm/protection.ts'
import type { BackupRule } from '../../vm/spec-protection.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { findPeer, homeNameOf } from '../../toolkit/lookup.ts'
import { resolveVm } from '../../toolkit/old/resolver.ts'
import type { PointJob } from '../points/point-jobs.ts'
import { backupsOf, next, runVmJob, taskOf } from './backup-jobs.ts'
import { capture, describeBackup, write } from './create.ts'
import { drill } from './drill.ts'

const TICK_MS = 1_000

/** The host's half. */
export function askForBackups(context: Context): { stop(): void } {
  const { points, ports, rpc, vms } = context
  const tasks = new Tasks(ports.clock)
  tasks.every(TICK_MS, () => {
    const wanted = vms
      .grants()
      .flatMap((grant) =>
        grant.deleting
          ? []
          : (points.ruleOf(grant).backups ?? []).map((rule) => ({ vm: grant.vm, name: grant.name, rule })),
      )
    for (const { answered, rule, vm } of points.backups.toAsk(wanted)) {
      const peer = findPeer(context, rule.via)
      const writer = peer.ok ? context.agreement.mesh.state.peers[peer.value.id] : undefined
      // Its site may not know the rule.
      if (writer?.sleep !== undefined && writer.draining !== true)
        rpc.callLocal(
          'peer.wake',
          { name: writer.id, why: 'a rule has it write backups', dryRun: false },
          () => {},
        )
      if (peer.ok) rpc.call(peer.value.id, 'backup.tend', { name: vm, rule }, answered)
      else answered(peer)
    }
  })
  return tasks
}

export const BACKUP_SCHEDULE = {
  'backup.tend'(context, { done, params: { name: vm, rule } }) {
    const turn = context.points.backups.turnOf(vm, rule.to)
    const port = backupsOf(context)
    const begun = context.points.backups.begin(turn, rule)
    const end = begun && context.bugs.ensure(begun)
    if (end !== undefined)
      port.list(
        rule.to,
        vm,
        next(end, ({ backups }) => tend(context, { vm, rule, turn }, backups, end)),
      )
    done(
      ok({
        backup: context.points.backups.whyNoBackup(turn, rule),
        drill: rule.drill === undefined ? '' : turn.drillWhy,
      }),
    )
  },

  'backup.exists'(context, { done, params: { name: vm, rule } }) {
    backupsOf(context).list(
      rule.to,
      vm,
      next(done, ({ backups, unreadable }) => done(ok({ exists: backups.length + unreadable.length > 0 }))),
    )
  },
} satisfies HandlersCb

type Subject = { readonly vm: VmId; readonly rule: BackupRule; readonly turn: Turn }

const msOf = (span: string): number => parseSpan(span)?.ms ?? Infinity

/** Starts a backup or a drill if one is due. `done` with the time until it should look again. */
function tend(context: Context, subject: Subject, backups: readonly Backup[], done: Done<number>): void {
  const { rule, turn, vm } = subject
  /** One that seems to be of the future is due, too. */
  const leftMs = (lastMs: number | undefined, span: string): number => {
    const ageMs = context.ports.clock.wallMs() - (lastMs ?? -Infinity)
    return ageMs < 0 ? 0 : Math.max(0, msOf(span) - ageMs)
  }
  const last = lastScheduled(backups)
  const backupInMs = leftMs(last?.storedMs, rule.every)
  if (last === undefined || backupInMs === 0) {
    return resolveVm(context, vm, (found) => {
      if (found.kind !== 'found') return done(failed(found.failure))
      runVmJob(
        context,
        'backup',
        found.vm,
        () => {},
        (job) =>
          backUp(context, job, subject, backups, (outcome) => {
            job.end(outcome)
            done(outcome.ok ? ok(0) : outcome)
          }),
      )
    })
  }
  const { check, drill: drillEvery, to: path } = rule
  if (drillEvery === undefined) return done(ok(backupInMs))
  backupsOf(context).lastDrill(
    path,
    vm,
    next(done, (before) => {
      turn.drillWhy = before?.why ?? turn.drillWhy
      const drillInMs = leftMs(before?.atMs, drillEvery)
      const ended = drillInMs === 0 ? context.points.backups.beginDrill(turn, msOf(drillEvery)) : undefined
      if (ended !== undefined)
        runVmJob(
          context,
          'drill',
          { name: last.point.name, site: homeNameOf(context, vm) ?? '' },
          () => {},
          (job) =>
            drill(
              context,
              job,
              last,
              { path, check },
              context.bugs.ensure((outcome) => {
                job.end(outcome)
                ended()
              }),
            ),
        )
      done(ok(Math.min(backupInMs, drillInMs || DRILL_LOOK_MS)))
    }),
  )
}

/** While a drill runs, or waits for another. */
const DRILL_LOOK_MS = 60_000

function backUp(
  context: Context,
  job: PointJob,
  { rule, vm }: Subject,
  earlier: readonly Backup[],
  done: PointJob['end'],
): void {
  const { every, keep = DEFAULT_BACKUP_KEEP, to } = rule
  const schedule = scheduleAfter(earlier, msOf(every), keep, Math.round(context.ports.clock.wallMs()))
  capture(
    context,
    job,
    vm,
    next(done, (point) =>
      write(
        context,
        job,
        to,
        { point, schedule },
        next(done, (made) =>
          prune(context, job, to, overdue([...earlier, made]), (pruned) => {
            if (pruned.ok) return done(ok(describeBackup(made, to)))
            const why = `the backup was made, but old ones were not pruned: ${describeFailure(pruned.failure)}`
            done(failed({ code: 'BACKUP_PLACE', place: to, why }))
          }),
        ),
      ),
    ),
  )
}

function prune(
  context: Context,
  job: PointJob,
  place: string,
  old: readonly Backup[],
  done: Done<unknown>,
): void {
  const { backups: turns } = context.points
  const port = backupsOf(context)
  port.forget(
    place,
    old,
    next(done, () => {
      if (!turns.isSweepDue(place, old.length > 0)) return done(ok(undefined))
      port.sweep(
        place,
        taskOf(context, job),
        next(done, (bytes) => {
          if (bytes !== undefined) turns.swept(place)
          done(ok(undefined))
        }),
      )
    }),
  )
}
