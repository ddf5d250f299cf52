/** Lists the loops that every peer runs, whichever features it has loaded. */
import { routineOf, sleep } from '../base/routine.ts'
import { fleetsOf } from '../state/fleets/mesh-fleets.ts'
import { isRemoved } from '../state/mesh.ts'
import { memory } from '../toolkit/feature.ts'
import type { Interrupted } from '../toolkit/jobs/jobs.ts'
import { endInterrupted } from '../toolkit/jobs/runner.ts'
import { proposeSite } from '../toolkit/logs.ts'
import type { Loop } from '../toolkit/loops.ts'
import type { Context } from './context.ts'
import { type FeatureRow, FEATURES } from './features.ts'
import { FEATURE_LOADING, loadFeature } from './loader.ts'
import { DISK_MERGES, HELD_BASES, POOL_CHANGES, SHORT_ROOM } from './images/store/disk-upkeep.ts'
import { STORE_MAINTENANCE } from './images/store/store-maintenance.ts'
import { POINT_EXPIRY } from './points/host/points.ts'
import { POINT_RESOLVING } from './points/host/resolver.ts'
import { POINT_SCHEDULE } from './points/host/schedule.ts'
import { SNAPSHOT_OFFERS } from './points/host/following.ts'
import { DELETED_DATA } from './deletions/host/deleted-data.ts'
import { KEPT_POINTS } from './points/host/kept-points.ts'
import { ABANDONED_DRILLS } from './vms/abandoned-drills.ts'
import { DISK_LABELLING } from './vms/disk-labelling.ts'
import { VOLUME_CHORES } from './volumes/host-volumes.ts'
import { DEVICE_RELEASE } from './vms/device-release.ts'
import { WORK_COMPLETION } from './vms/work-completion.ts'
import { UNKNOWN_VMS } from './moves/host/departures.ts'
import { RESERVATION_EXPIRY } from './moves/host/reservations.ts'
import { SITE_TIES } from './moves/host/site-ties.ts'
import { DELETED_MOVES, FORWARDED_COMMANDS, UNRECORDED_ARRIVALS } from './moves/host/homes.ts'

/** The pause between two attempts to resume or end a job that a restart of the peer has interrupted. */
const LOOK_MS = 1_000

/** The ids of the interrupted jobs. The list is computed once, because such jobs appear only when the peer starts. */
const interruptedAtStart = memory(({ jobs }) =>
  jobs.list().flatMap(({ id }) => (jobs.interrupted(id) ? id : [])),
)

const INTERRUPTED_JOBS: Loop<Context> = {
  name: 'interrupted-jobs',
  on: 'every-peer',
  due: (context) => interruptedAtStart(context).filter((id) => context.jobs.interrupted(id)),
  delayMs: 0,
  retryMs: LOOK_MS,
  *run(context, id) {
    const { kind } = (context.jobs.interrupted(id) as Interrupted).view
    const row = Object.values<FeatureRow>(FEATURES).find(({ resumes }) => resumes?.includes(kind))
    const resume = row && (yield* loadFeature(context, row)).interruptedJobs?.[kind]
    const job = context.jobs.interrupted(id)
    if (job !== undefined) yield* routineOf(resume ?? endInterrupted, context, job)
    yield* sleep(LOOK_MS)
  },
}

/**
 * The loop that deletes removed peers from the site's list of hosts. A removed peer keeps its own VMs, so it does not
 * delete itself.
 */
const REMOVED_HOSTS: Loop<Context> = {
  name: 'removed-hosts',
  on: 'site-leader',
  due: ({ agreement: { mesh, site }, config }) =>
    Object.keys(site.state.hosts).filter(
      (host) => isRemoved(mesh.state, host) && host !== config.identity.peer,
    ),
  delayMs: 0,
  retryMs: 5_000,
  *run(context, host) {
    yield* proposeSite(context, { kind: 'host-leave', host })
  },
}

const tracing = memory(() => ({ hasBegun: false }))

const FLEET_TRACING: Loop<Context> = {
  name: 'fleet-tracing',
  on: 'every-peer',
  due: ({ ports }) => ports.spans !== undefined,
  delayMs: 0,
  run(context) {
    const { role, state } = context.agreement.mesh
    const { clock, spans } = context.ports
    // The first run of this loop emits no tracing spans, because the state that a peer reads from its log at startup
    // has already been traced.
    spans?.sawFleets(fleetsOf(state), tracing(context).hasBegun && role === 'leader', clock.wallMs())
    tracing(context).hasBegun = true
    return { restMs: Infinity }
  },
}

export const PEER_LOOPS: readonly Loop<Context>[] = [
  FEATURE_LOADING,
  STORE_MAINTENANCE,
  DISK_MERGES,
  SHORT_ROOM,
  HELD_BASES,
  POOL_CHANGES,
  POINT_EXPIRY,
  POINT_RESOLVING,
  POINT_SCHEDULE,
  SNAPSHOT_OFFERS,
  KEPT_POINTS,
  VOLUME_CHORES,
  DELETED_DATA,
  DEVICE_RELEASE,
  UNKNOWN_VMS,
  RESERVATION_EXPIRY,
  SITE_TIES,
  FORWARDED_COMMANDS,
  DELETED_MOVES,
  UNRECORDED_ARRIVALS,
  INTERRUPTED_JOBS,
  WORK_COMPLETION,
  ABANDONED_DRILLS,
  DISK_LABELLING,
  REMOVED_HOSTS,
  FLEET_TRACING,
]
