/**
 * Early starts: a guest boots while its disks are still being downloaded. Start with begin.ts. The download is in
 * ../images/store/incomplete-images.ts, and its order in migration/swarm/read-order.ts.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { DRILL_READS } from './drill-reads.ts'
import { HOLD_RELEASE, HOLDERS } from './holders.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: { ...DRILL_READS, ...HOLDERS },
  loops: [HOLD_RELEASE],
} satisfies Feature<Context>
