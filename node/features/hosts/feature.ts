/**
 * Takes hosts and sites out of service without losing a vote, a VM or the only copy of some data.
 * Start at drain-and-remove.ts. inventory.ts finds what a host holds, and hand-over.ts gives it to other hosts.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { DRAIN_AND_REMOVE } from './drain-and-remove.ts'
import { SITE_REMOVAL } from './remove-site.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...DRAIN_AND_REMOVE,
    ...SITE_REMOVAL,
  },
} satisfies Feature<Context>
