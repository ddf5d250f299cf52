/**
 * Disk images: the catalog of each site, and the jobs that import, pull, export and publish them. Start with catalog.ts and pull.ts.
 * store/ decides which images this peer keeps on its disk.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { IMAGE_CATALOG } from './catalog.ts'
import { IMAGE_JOBS } from './image-jobs.ts'
import { IMAGE_IMPORT } from './import.ts'
import { KEPT_COPIES } from './kept-commands.ts'
import { IMAGE_LOCATIONS } from './locations.ts'
import { IMAGE_NAMES } from './names.ts'
import { IMAGE_PINS } from './pin.ts'
import { IMAGE_PRUNING } from './prune.ts'
import { IMAGE_PUBLISHING } from './publish.ts'
import { PULL_PLAN } from './pull-plan.ts'
import { IMAGE_PULL, resumePull } from './pull.ts'
import { ROOM_REPORT } from './room-report.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...IMAGE_CATALOG,
    ...IMAGE_JOBS,
    ...IMAGE_IMPORT,
    ...KEPT_COPIES,
    ...IMAGE_LOCATIONS,
    ...IMAGE_NAMES,
    ...IMAGE_PINS,
    ...IMAGE_PRUNING,
    ...IMAGE_PUBLISHING,
    ...PULL_PLAN,
    ...IMAGE_PULL,
    ...ROOM_REPORT,
  },
  interruptedJobs: { 'image-pull': resumePull },
} satisfies Feature<Context>
