/**
 * Provides recovery points: snapshots and replicas, and the restores, clones and exports that use them. Start with
 * catalog.ts, which finds a point, and restore.ts. host/ has the background work that a peer does for its points.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { POINT_CATALOG } from './catalog.ts'
import { COPY } from './copy.ts'
import { VM_EXPORT } from './export.ts'
import { POINT_FILES } from './files.ts'
import { REPLICAS } from './replicas.ts'
import { RESTORE } from './restore.ts'
import { POINT_ROOM } from './room.ts'
import { SITE_RULE } from './site-rule.ts'
import { SNAPSHOTS } from './snapshots.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...POINT_CATALOG,
    ...POINT_FILES,
    ...COPY,
    ...REPLICAS,
    ...RESTORE,
    ...POINT_ROOM,
    ...SITE_RULE,
    ...SNAPSHOTS,
    ...VM_EXPORT,
  },
} satisfies Feature<Context>
