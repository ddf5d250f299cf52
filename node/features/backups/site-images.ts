/**
 * Lists the images that a site's backups hold, and reads one back. An image is backed up like a free volume
 * (free-volumes.ts), and shares its chunks with the VMs that were made from it.
 */
import { hash } from 'node:crypto'
import type { PeerId } from '../../../protocols/ids.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import type { Routine } from '../../base/routine.ts'
import { imagesOfFleet } from '../../state/fleets/fleet-vms.ts'
import type { SiteImage, SiteState } from '../../state/site.ts'
import { startJob } from '../../toolkit/jobs/runner.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import { MIB } from '../../vm/disk-slots.ts'
import { readBackup } from './backup-jobs.ts'
import type { Context } from './context.ts'
import { IMAGE_PREFIX } from '../../vm/backup-labels.ts'
import type { Savable } from './free-volumes.ts'

/** The longest start of a name that leaves room for a suffix. */
const STEM_LENGTH = 48

/** Returns the newest version of each name, and the images of the site's fleets, which may be named at another site only. */
export function siteImages({ fleets = {}, images }: SiteState): SiteImage[] {
  const named = Object.values(images).map(({ older: _older, ...image }) => image)
  const ofFleets = Object.values(fleets).flatMap(({ head: { target }, name }) =>
    (target ? imagesOfFleet(target) : []).map((image, at) => ({
      ...image,
      name: `${name.slice(0, STEM_LENGTH)}.fleet-${at + 1}`,
    })),
  )
  const isSaved = (id: string): boolean =>
    named.some(({ cloud, image }) => image === id && cloud === undefined)
  return [...named, ...ofFleets.filter(({ image }) => !isSaved(image))]
}

/** Returns the images that `host` can give to a writer. A cloud image is left out, because it can be fetched again. */
export const savableImages = (state: SiteState, host: PeerId, has: (image: string) => boolean): Savable[] =>
  siteImages(state)
    .filter(({ cloud, image }) => cloud === undefined && has(image))
    .map(({ bytes, dataBytes, image, name }) => ({
      name: plainName(name),
      project: '',
      sizeMiB: Math.max(1, Math.ceil(bytes / MIB)),
      isMountable: false,
      content: { image, bytes },
      dataBytes,
      host,
      isImage: true,
    }))

/** The name of a backup has no dots or underscores. A hash keeps apart the names that differ only in those. */
function plainName(name: string): string {
  const plain = name.replaceAll(/[._]/g, '-')
  return plain === name ? name : `${plain.slice(0, STEM_LENGTH)}-${hash('sha256', name).slice(0, 6)}`
}

/** Starts a job that reads an image from its backup, and gives it its name at this site. */
export const restoreImage = (
  context: Context,
  path: string,
  backup: Backup,
  image: SiteImage,
): Routine<{ job: string }> =>
  startJob(context, { kind: 'backup-restore', subject: IMAGE_PREFIX + image.name }, function* (job) {
    yield* readBackup(context, job, path, backup)
    yield* proposeSite(context, { kind: 'image-name', ...image })
    context.ports.directory.provide(image.image)
    return { image: image.image, name: image.name }
  })
