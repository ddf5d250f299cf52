/**
 * `vm backup`: the peer that has the place asks the VM's host for a point, downloads what it lacks of it, and writes it.
 *
 * It keeps the newest point of a VM of another host, so that the next backup downloads only what has changed.
 */
import type { VmId } from '../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { imagesIn } from '../points/host/holdings.ts'
import type { FoundVm } from '../../rpc/call.ts'
import type { JobView } from '../../rpc/views.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { homeNameOf } from '../../toolkit/lookup.ts'
import { resolveVm } from '../../toolkit/old/resolver.ts'
import { choose, findPointsCb } from '../points/catalog.ts'
import { captureSoon, describePoint, fetchPoint, type PointJob } from '../points/point-jobs.ts'
import { backupsOf, next, runVmJob, taskOf } from './backup-jobs.ts'

/** Of the point of a backup in the mesh, unless it is the newest there. Another peer may be downloading it. */
const POINT_KEEP_MS = 6 * 3_600_000
/** The first capture of a disk reads all of it. */
const CAPTURE_MS = 6 * 3_600_000

export const BACKUP_CREATION = {
  'backup.create'(context, { done, params }) {
    const { atMs, name, path, point } = params
    backupsOf(context)
    const begin = (
      vm: { name: string; site: string },
      get: (job: PointJob, done: Done<Point>) => void,
    ): void =>
      runVmJob(context, 'backup', vm, done, (job) =>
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
    if (point === undefined && atMs === undefined)
      return resolveVm(context, name, (found) => {
        if (found.kind !== 'found') return done(failed(found.failure))
        begin(found.vm, (job, got) => capture(context, job, found.vm.id, got))
      })
    findPointsCb(context, name, false, (found) => {
      const chosen = found.ok ? choose(found.value, params) : found
      if (!chosen.ok) return done(chosen)
      const vm = { name: chosen.value.name, site: homeNameOf(context, chosen.value.vm) ?? '' }
      begin(vm, (job, got) => fetchPoint(context, job, chosen.value, got))
    })
  },

  'backup.capture'(context, { done, params }) {
    const uncancelled = { isCancelled: () => false, phase: () => {} }
    captureSoon(context, uncancelled, params.name, { cause: 'backup', keepMs: POINT_KEEP_MS }, done)
  },
} satisfies HandlersCb

/** A new point of the VM. All of it is on this peer until the job ends. */
export function capture(context: Context, job: PointJob, vm: VmId, done: Done<Point>): void {
  const { retention, vms } = context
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
  resolveVm(context, vm, (found) =>
    found.kind === 'found' ? captureAtHost(context, job, found.vm, done) : done(failed(found.failure)),
  )
}

function captureAtHost(
  context: Context,
  job: PointJob,
  { host, id: vm, name }: FoundVm,
  done: Done<Point>,
): void {
  const { config, points, rpc } = context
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
  const site = homeNameOf(context, terms.point.vm)
  job.phase('writing')
  backupsOf(context).save(path, { ...terms, ...(site && { site }), storedMs }, taskOf(context, job), done)
}

export const describeBackup = ({ addedBytes, point }: Backup, place: string): JobView['result'] => ({
  ...describePoint(point),
  place,
  addedBytes: String(addedBytes),
})
