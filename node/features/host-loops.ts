/** The loops that every peer runs, whichever features it has loaded. */
import type { Loop } from '../toolkit/loops.ts'
import type { Context } from './context.ts'
import { FEATURE_LOADING } from './loader.ts'
import { STORE_MAINTENANCE } from './images/store/store-maintenance.ts'
import { POINT_EXPIRY } from './points/host/points.ts'
import { POINT_SCHEDULE } from './points/host/schedule.ts'
import { SNAPSHOT_OFFERS } from './points/host/following.ts'
import { KEPT_POINTS } from './points/host/kept-points.ts'
import { VOLUME_CHORES } from './volumes/host-volumes.ts'
import { DEVICE_RELEASE } from './vms/device-release.ts'
import { UNKNOWN_VMS } from './moves/host/departures.ts'
import { RESERVATION_EXPIRY } from './moves/host/reservations.ts'
import { SITE_TIES } from './moves/host/site-ties.ts'
import { DELETED_MOVES, FORWARDED_COMMANDS } from './moves/host/homes.ts'

export const HOST_LOOPS: readonly Loop<Context>[] = [
  FEATURE_LOADING,
  STORE_MAINTENANCE,
  POINT_EXPIRY,
  POINT_SCHEDULE,
  SNAPSHOT_OFFERS,
  KEPT_POINTS,
  VOLUME_CHORES,
  DEVICE_RELEASE,
  UNKNOWN_VMS,
  RESERVATION_EXPIRY,
  SITE_TIES,
  FORWARDED_COMMANDS,
  DELETED_MOVES,
]
