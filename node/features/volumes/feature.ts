/**
 * Provides volumes, which are disks that outlive their VMs, and pass from one VM of a site to another.
 * node/state/volumes.ts has their states. volumes.ts answers operators, and host-volumes.ts stores the data of volumes
 * that no VM holds.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { VOLUME_HANDLERS } from './volumes.ts'
import type { Context } from './context.ts'

export const FEATURE = { handlers: VOLUME_HANDLERS } satisfies Feature<Context>
