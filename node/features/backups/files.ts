/**
 * Implements `vm files --from`, which reads single files of a backup. The backup's disks are read into this peer's
 * store, but do not become a recovery point of the mesh, so it does not matter whether the VM still exists.
 */
import { refuseIf } from '../../../protocols/outcome.ts'
import { imagesIn } from '../points/host/held-points.ts'
import { ticketForFiles } from '../points/files.ts'
import { describePoint, whyUnsupported } from '../points/point-jobs.ts'
import { readBackup, startVmJob } from './backup-jobs.ts'
import { findBackup } from './selection.ts'
import type { Handlers } from './context.ts'

/** How long the disks stay in the store, because an operator usually needs several commands to find a file. */
const KEEP_MS = 3_600_000

export const BACKUP_FILES = {
  *'backup.load'(context, { params }) {
    const { ports, retention } = context
    refuseIf(ports.drivers.main.whyNoFiles?.())
    const { backup, site } = yield* findBackup(context, params)
    const { point } = backup
    refuseIf(whyUnsupported(point, 'backup'))
    return yield* startVmJob(context, 'backup-restore', { name: point.name, site }, function* (job) {
      yield* readBackup(context, job, params.path, backup)
      const images = imagesIn(point)
      const use = retention.use(...images)
      ports.clock.after(KEEP_MS, () => {
        use.release()
        retention.discard(images)
      })
      return { ...describePoint(point), of: point.vm, note: 'read for vm files; no VM was changed' }
    })
  },

  *'backup.files'(context, { params }) {
    const { backup } = yield* findBackup(context, params)
    return ticketForFiles(context, { ...params, path: params.file }, backup.point)
  },
} satisfies Handlers
