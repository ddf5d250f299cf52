/**
 * Lists deleted VMs and volumes, and undoes their deletion or makes it final. node/state/deletions.ts has their states.
 * Start with undelete.ts. host/deleted-data.ts decides when a host deletes their data.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { DELETED_LIST } from './list.ts'
import { PURGE } from './purge.ts'
import { UNDELETE } from './undelete.ts'
import type { Context } from './context.ts'

export const FEATURE = { handlers: { ...DELETED_LIST, ...PURGE, ...UNDELETE } } satisfies Feature<Context>
