/**
 * A project groups VMs under a quota. projects.ts has its commands, which change the mesh's log. copier.ts copies the quotas into each
 * site's log, so that a site enforces them while it is cut off. usage.ts reports what the VMs have used.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { PROJECT_COPYING } from './copier.ts'
import { PROJECT_HANDLERS } from './projects.ts'
import { USAGE } from './usage.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...PROJECT_HANDLERS,
    ...USAGE,
  },
  loops: [PROJECT_COPYING],
} satisfies Feature<Context>
