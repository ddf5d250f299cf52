/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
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
import { IMAGE_PULL } from './pull.ts'

export const IMAGES_FEATURE = {
  handlers: {
    ...fromCallbacks(IMAGE_CATALOG),
    ...fromCallbacks(IMAGE_JOBS),
    ...fromCallbacks(IMAGE_IMPORT),
    ...fromCallbacks(KEPT_COPIES),
    ...fromCallbacks(IMAGE_LOCATIONS),
    ...fromCallbacks(IMAGE_NAMES),
    ...fromCallbacks(IMAGE_PINS),
    ...fromCallbacks(IMAGE_PRUNING),
    ...fromCallbacks(IMAGE_PUBLISHING),
    ...fromCallbacks(PULL_PLAN),
    ...fromCallbacks(IMAGE_PULL),
  },
} satisfies Feature
