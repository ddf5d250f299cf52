/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { POINT_CATALOG } from './catalog.ts'
import { POINT_FILES } from './files.ts'
import { COPY } from './copy.ts'
import { REPLICAS } from './replicas.ts'
import { RESTORE } from './restore.ts'
import { POINT_ROOM } from './room.ts'
import { SITE_RULE } from './site-rule.ts'
import { SNAPSHOTS } from './snapshots.ts'
import { VM_EXPORT } from './export.ts'

export const POINTS_FEATURE = {
  handlers: {
    ...fromCallbacks(POINT_CATALOG),
    ...fromCallbacks(POINT_FILES),
    ...fromCallbacks(COPY),
    ...fromCallbacks(REPLICAS),
    ...fromCallbacks(RESTORE),
    ...fromCallbacks(POINT_ROOM),
    ...fromCallbacks(SITE_RULE),
    ...fromCallbacks(SNAPSHOTS),
    ...fromCallbacks(VM_EXPORT),
  },
} satisfies Feature
