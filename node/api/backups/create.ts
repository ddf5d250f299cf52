/**
 * `vm backup`: the peer that has the place asks the VM's host for a point, downloads what it lacks of it, and writes it.
 *
 * It keeps the newest point of a VM of another host, so that the next backup downloads only what has changed.
 */
import type { VmId } from '../../../protocols/ids.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { imagesIn } from '../../points/holdings.ts'
import type { JobView } from '../../rpc/views.ts'
import type { Context, Handlers } from '../context.ts'
import { findVm } from '../lookup.ts'
import { choose, findPoints } from '../points/catalog.ts'
import { captureSoon, describePoint, fetchPoint, type PointJob, runJob } from '../points/point-jobs.ts'
import { backupsOf, next, taskOf } from './backup-jobs.ts'

/** Of the point of a backup in the mesh, unless it is the newest there. Another peer may be downloading it. */
const POINT_KEEP_MS = 6 * 3_600_000
/** The first capture of a disk reads all of it. */
const CAPTURE_MS = 6 * 3_600_000

export const BACKUP_CREATION = {
  'backup.create'(context, { done, params }) {
    const { atMs, name, path, point } = params
    backupsOf(context)
    const begin = (subject: string, get: (job: PointJob, done: Done<Point>) => void): void =>
      runJob(context, { kind: 'backup', subject }, done, (job) =>
        get(
          job,
          next(job.end, (found) =>
            write(
              context,
              job,
              path,
              { point: found },
              next(job.end, (made) => job.end(ok(describeBackup(made, path)))),
            ),
          ),
        ),
      )
    if (point === undefined && atMs === undefined) {
      const vm = must(findVm(context, name))
      return begin(vm.name, (job, got) => capture(context, job, vm.id, got))
    }
    findPoints(context, name, false, (found) => {
      const chosen = found.ok ? choose(found.value, params) : found
      if (!chosen.ok) return done(chosen)
      begin(chosen.value.name, (job, got) => fetchPoint(context, job, chosen.value, got))
    })
  },

  'backup.capture'(context, { done, params }) {
    const uncancelled = { isCancelled: () => false, phase: () => {} }
    captureSoon(context, uncancelled, params.name, { cause: 'backup', keepMs: POINT_KEEP_MS }, done)
  },
} satisfies Handlers

/** A new point of the VM. All of it is on this peer until the job ends. */
export function capture(context: Context, job: PointJob, vm: VmId, done: Done<Point>): void {
  const { config, points, retention, rpc, vms } = context
  if (vms.grantOf(vm) !== undefined)
    return captureSoon(
      context,
      job,
      vm,
      { cause: 'backup', keepMs: POINT_KEEP_MS },
      next(done, (point) => {
        for (const use of imagesIn(point).map((image) => retention.use(image))) job.atEnd(() => use.release())
        done(ok(point))
      }),
    )
  const found = findVm(context, vm)
  if (!found.ok) return done(found)
  const { host, name } = found.value
  if (host === config.identity.peer)
    return done(failed({ code: 'BUSY', vm: name, by: 'its arrival on this host' }))
  job.phase('capturing')
  const fetch = (made: Point): void => {
    const held = { ...made, bytes: 0, role: 'own', holders: [{ peer: host, role: 'own' }] }
    fetchPoint(
      context,
      job,
      held,
      next(done, (point) => {
        if (points.holdings.has(vm, point.id)) return done(ok(point))
        points.holdings.add(
          { point, role: 'own', keepMs: 0 },
          next(done, () => done(ok(point))),
        )
      }),
    )
  }
  rpc.call(host, 'backup.capture', { name: vm }, next(done, fetch), { timeoutMs: CAPTURE_MS })
}

export function write(
  context: Context,
  job: PointJob,
  path: string,
  terms: Pick<Backup, 'point' | 'schedule'>,
  done: Done<Backup>,
): void {
  const storedMs = Math.round(context.ports.clock.wallMs())
  job.phase('writing')
  backupsOf(context).save(path, { ...terms, storedMs }, taskOf(context, job), done)
}

export const describeBackup = ({ addedBytes, point }: Backup, place: string): JobView['result'] => ({
  ...describePoint(point),
  place,
  addedBytes: String(addedBytes),
})
