/** All features of a peer. */
import type { HandlersOf } from '../toolkit/context.ts'
import type { Feature } from '../toolkit/feature.ts'
import { BACKUPS_FEATURE } from './backups/feature.ts'
import { BALANCE_FEATURE } from './balance/feature.ts'
import { FAILOVER_FEATURE } from './failover/feature.ts'
import { FLEETS_FEATURE } from './fleets/feature.ts'
import { HOSTS_FEATURE } from './hosts/feature.ts'
import { IMAGES_FEATURE } from './images/feature.ts'
import { JOBS_FEATURE } from './jobs/feature.ts'
import { MESH_FEATURE } from './mesh/feature.ts'
import { MONITORING_FEATURE } from './monitoring/feature.ts'
import { MOVES_FEATURE } from './moves/feature.ts'
import { NETWORKS_FEATURE } from './networks/feature.ts'
import { PLACEMENT_FEATURE } from './placement/feature.ts'
import { POINTS_FEATURE } from './points/feature.ts'
import { PROJECTS_FEATURE } from './projects/feature.ts'
import { QUEUE_FEATURE } from './queue/feature.ts'
import { SLEEP_FEATURE } from './sleep/feature.ts'
import { VMS_FEATURE } from './vms/feature.ts'
import { VOLUMES_FEATURE } from './volumes/feature.ts'
import type { Context } from './context.ts'

export const FEATURES: readonly Feature<Context>[] = [
  BACKUPS_FEATURE,
  BALANCE_FEATURE,
  FAILOVER_FEATURE,
  FLEETS_FEATURE,
  HOSTS_FEATURE,
  IMAGES_FEATURE,
  JOBS_FEATURE,
  MESH_FEATURE,
  MONITORING_FEATURE,
  MOVES_FEATURE,
  NETWORKS_FEATURE,
  PLACEMENT_FEATURE,
  POINTS_FEATURE,
  PROJECTS_FEATURE,
  QUEUE_FEATURE,
  SLEEP_FEATURE,
  VMS_FEATURE,
  VOLUMES_FEATURE,
]

export const HANDLERS: Required<HandlersOf<Context>> = {
  ...BACKUPS_FEATURE.handlers,
  ...BALANCE_FEATURE.handlers,
  ...FAILOVER_FEATURE.handlers,
  ...FLEETS_FEATURE.handlers,
  ...HOSTS_FEATURE.handlers,
  ...IMAGES_FEATURE.handlers,
  ...JOBS_FEATURE.handlers,
  ...MESH_FEATURE.handlers,
  ...MONITORING_FEATURE.handlers,
  ...MOVES_FEATURE.handlers,
  ...NETWORKS_FEATURE.handlers,
  ...PLACEMENT_FEATURE.handlers,
  ...POINTS_FEATURE.handlers,
  ...PROJECTS_FEATURE.handlers,
  ...QUEUE_FEATURE.handlers,
  ...SLEEP_FEATURE.handlers,
  ...VMS_FEATURE.handlers,
  ...VOLUMES_FEATURE.handlers,
}
