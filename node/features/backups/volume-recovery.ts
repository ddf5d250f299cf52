/**
 * Implements `volume restore`, which creates a free volume from its backup. It never changes a volume that exists.
 *
 *   read the backup ─▶ a peer of the volume's site downloads it ─▶ create the volume ─▶ wait until a host has stored it
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { attempt, poll, type Routine } from '../../base/routine.ts'
import type { VolumeRecord } from '../../state/volume-record.ts'
import { recordNamed } from '../../state/volumes.ts'
import { askSite, findSite, type Site, sitesWithPeers } from '../../toolkit/ask-site.ts'
import { awaitJob } from '../../toolkit/jobs/remote-job.ts'
import { type Job, startJob } from '../../toolkit/jobs/runner.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import { describePoint, pullImages } from '../points/point-jobs.ts'
import { readBackup, startVmJob } from './backup-jobs.ts'
import { VOLUME_PREFIX } from '../../vm/backup-labels.ts'
import { findVolumeBackup } from './selection.ts'
import type { Context, Handlers } from './context.ts'

/** How long a host may take to store a restored volume, which it downloads from a peer of its own site. */
const STORE_MS = 86_400_000
const LOOK_MS = 500

export const VOLUME_RECOVERY = {
  *'backup.restore-volume'(context, { params }) {
    const { as, ifGone, path, to } = params
    const { backup, volume: saved } = yield* findVolumeBackup(context, params)
    if (saved.isImage === true)
      refuse({
        code: 'USAGE',
        why: `${saved.name} is an image, and no volume`,
        next: `godwit site restore ${path}`,
      })
    const own = sitesWithPeers(context).find(({ name }) => name === backup.site)
    const site = to === undefined && own !== undefined ? own : findSite(context, to)
    const volume = recordFor(backup, { ...saved, name: as ?? saved.name }, site)
    const address = `${site.name}/${volume.name}`
    const shown = yield* attempt(askSite(context, site, 'volume.show', { name: volume.name }))
    if (!shown.ok && shown.failure.code !== 'NOT_FOUND') refuse(shown.failure)
    if (shown.ok && !ifGone)
      refuse({ code: 'USAGE', why: `volume ${address} exists`, next: 'the same command with --as NAME' })

    return yield* startVmJob(
      context,
      'backup-restore',
      { name: VOLUME_PREFIX + volume.name, site: site.name },
      function* (job) {
        if (shown.ok) return { leftAlone: `volume ${address}` }
        yield* readBackup(context, job, path, backup)
        const order = { volume, holder: context.config.identity.peer }
        const check = `godwit volume show ${address}`
        const started = yield* askSite(context, site, 'backup.revive-volume', order, { check })
        yield* awaitJob(context, job, started.peer, started.job)
        return describePoint(backup.point)
      },
    )
  },

  *'backup.revive-volume'(context, { params: { holder, volume } }) {
    const started = yield* startJob(
      context,
      { kind: 'backup-restore', subject: VOLUME_PREFIX + volume.name },
      function* (job) {
        yield* create(context, job, volume, holder)
        return {}
      },
    )
    return { ...started, peer: context.config.identity.peer }
  },
} satisfies Handlers

/** A host mounts only what its own site has written, so a volume that comes back at another site is not mountable. */
function recordFor({ point, site }: Backup, saved: NonNullable<Backup['volume']>, at: Site): VolumeRecord {
  const [content] = point.disks
  const isMountable = saved.isMountable && (site === at.name || content === undefined)
  return { ...saved, isMountable, ...(content && { content }) }
}

/** The data is in the site before the log names the volume, and this job keeps it until a host has stored it. */
function* create(context: Context, job: Job, volume: VolumeRecord, holder: PeerId): Routine {
  const { agreement, config, ports, retention } = context
  const { content, name } = volume
  const images = content === undefined ? [] : [content]
  using _use = retention.use(...images.map(({ image }) => image))
  if (holder !== config.identity.peer) yield* pullImages(context, job, images, [holder])
  job.endIfCancelled(`the restore of volume ${name}`)
  yield* proposeSite(context, { kind: 'volume-create', volume })
  ports.events.record('volume-created', { volume: name })
  job.phase('storing')
  const isStored = (): boolean => {
    const record = recordNamed(agreement.site.state, name)
    return record?.content === undefined || record.host !== undefined
  }
  if (yield* poll(STORE_MS, isStored, LOOK_MS)) return
  refuse({
    code: 'TIMEOUT',
    what: `storing volume ${name}`,
    afterMs: STORE_MS,
    next: `godwit volume show ${name}`,
  })
}
