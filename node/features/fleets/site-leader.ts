/**
 * Holds the work of a site's leader that fleets of VMs and fleets of hosts share: taking the target revision from the
 * mesh, running background tasks, and publishing reports.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Failure } from '../../../protocols/errors.ts'
import type { FleetReport } from '../../../protocols/fleets.ts'
import { refuse } from '../../../protocols/outcome.ts'
import type { WallTime } from '../../../protocols/rate/schedule.ts'
import { wallTimeIn } from '../../base/config/wall-time.ts'
import { attempt, attemptIsolated, type Routine, sleep, spawn } from '../../base/routine.ts'
import { backoffMs } from '../../base/tasks.ts'
import { candidateOf, type MeshFleet } from '../../state/fleets/mesh-fleets.ts'
import type { Head, SiteFleet } from '../../state/fleets/site-fleets.ts'
import { catchUp } from '../../toolkit/logs.ts'
import { targetOf } from './rules/members.ts'
import { commitEntry } from './site-entries.ts'
import { type Offer, readOffer } from './site-offers.ts'
import type { Context } from './context.ts'
import { shortened } from '../../base/text.ts'

export const STEPS_LOOP = 'fleet-steps'

/** The first and the longest backoff after consecutive failures. Capacity, quota or a link may be missing for days. */
const RETRY_MS = [1_000, 30_000] as const
/** A site may begin to roll out a new revision for this long after the mesh's leader has confirmed it. */
const CONFIRMED_MS = 10_000
/** The time for which a site's rollout state must last before it is reported, because each report goes to every peer. */
const REPORT_MS = 300

/**
 * A named background task. `isBusy` is true while it runs and during the pause after it. `failure` is set once the task
 * has failed several times in a row.
 */
type Chore = { isBusy: boolean; failures: number; failure?: Failure | undefined }

/** The leader's in-memory state for one fleet. A new leader rebuilds it. */
export type Leader = {
  readonly context: Context
  readonly name: string
  readonly chores: Map<string, Chore>
  /** The completed downloads. Each key names a host and the images that it has fetched. */
  readonly fetched: Set<string>
  /**
   * The cached revision that the mesh offers to this site. `of` is the cache key, made of the mesh's record of the
   * fleet and the site's target.
   */
  offer?: Offer & { readonly of: string }
  confirmedMs?: number
  report?: { readonly report: FleetReport; readonly sinceMs: number }
  zone?: { readonly name: string; readonly time: ReturnType<typeof wallTimeIn> }
  /** In a fleet of hosts, the report from the last poll, and the time since which each silent host has not answered. */
  hosts?: { readonly report: FleetReport; readonly silentSinceMs: ReadonlyMap<string, number> }
}

/**
 * Starts to load the fleet's revision that the mesh offers to this site, or to commit that revision as the site's
 * target.
 * @returns Whether `own.offer` is up to date.
 */
export function* followMesh(own: Leader, listed: MeshFleet, fleet: SiteFleet): Routine<boolean> {
  const { head } = fleet
  const of = JSON.stringify([listed, head.target?.file, head.target?.isProven])
  if (of !== own.offer?.of) {
    yield* startChore(own, 'offer', loadOffer(own, listed, head, of))
    return false
  }
  const { target } = own.offer
  if (target !== undefined && !head.isHeld) yield* startChore(own, 'target', commitTarget(own, fleet, target))
  return true
}

function* loadOffer(own: Leader, listed: MeshFleet, head: Head, of: string): Routine {
  own.offer = { ...(yield* readOffer(own.context, listed, head)), of }
}

function* commitTarget(own: Leader, fleet: SiteFleet, target: NonNullable<Head['target']>): Routine {
  const { head } = fleet
  // A new target revision is first confirmed with the mesh's leader, because a site that replays the mesh's log passes
  // through obsolete revisions.
  if (target.file !== head.target?.file && !isConfirmed(own)) return yield* confirm(own)
  own.fetched.clear()
  for (const chore of own.chores.values()) Object.assign(chore, { failures: 0, failure: undefined })
  const floor = target.isProven ? target.revision : head.floor
  const isHeld =
    head.target === undefined && targetOf({ ...head, target }) !== undefined && awaitsRestore(own.context)
  yield* commitEntry(own.context, fleet, { head: { ...head, target, floor, isHeld } })
}

/**
 * Returns whether this site's VMs may still come back: its restore is unfinished, a spare brings them as forks, or it is
 * empty and has the name of a site that was given up with its VMs. A fleet would put blank VMs in their place.
 */
export function awaitsRestore({ agreement: { mesh, site }, config }: Context): boolean {
  const { restore, vms } = site.state
  const { peers, spares = {} } = mesh.state
  const isHere = (peer = ''): boolean => peers[peer]?.site === config.identity.site
  if (Object.values(spares).some(({ forks = [], peer }) => forks.length > 0 && isHere(peer))) return true
  if (restore !== undefined) return restore === 'unfinished'
  const isHeir = Object.values(mesh.state.removed ?? {}).some(
    ({ lostSite }) => lostSite === config.identity.siteName,
  )
  return isHeir && Object.keys(vms).length === 0
}

/**
 * Returns whether the site must not begin its target revision, because the rollout is paused or the mesh is not rolling
 * out that revision any more.
 */
export const isPaused = (listed: MeshFleet | undefined, { target }: Head): boolean =>
  listed === undefined || listed.isPaused || candidateOf(listed)?.file.image !== target?.file

/** Returns the current time in the named time zone, by default in the time zone of this host. */
export function localTime(own: Leader, name = ''): WallTime {
  const { config, ports } = own.context
  if (name !== own.zone?.name)
    own.zone = { name, time: name === '' ? config.limits.wallTime : wallTimeIn(name) }
  return own.zone.time(ports.clock.wallMs())
}

export function isConfirmed(own: Leader): boolean {
  return own.context.ports.clock.nowMs() - (own.confirmedMs ?? -Infinity) < CONFIRMED_MS
}

export function* confirm(own: Leader): Routine {
  const read = yield* attempt(catchUp(own.context, 'mesh'))
  if (!read.ok)
    refuse({
      code: 'USAGE',
      why: 'the site does not reach the mesh, which may have withdrawn the revision',
    })
  own.confirmedMs = own.context.ports.clock.nowMs()
}

/**
 * Commits the site's changed report about a fleet once it has been stable for `REPORT_MS`.
 * @returns The time after which the caller must call again.
 */
export function* publishReport(
  own: Leader,
  fleet: SiteFleet,
  { code = 'other', why, ...rest }: FleetReport,
): Routine<number> {
  const report = { ...rest, ...(why && { why: shortened(why, 300), code }) }
  const nowMs = own.context.ports.clock.nowMs()
  // The code `other` covers errors, which may show other numbers at each attempt, so its numbers are ignored. With any
  // other code the numbers name a VM or a revision.
  const gist = (each: FleetReport | undefined): unknown => ({
    ...each,
    why: code === 'other' ? each?.why?.replaceAll(/[\d.]+/g, '') : each?.why,
  })
  if (!isDeepStrictEqual(gist(report), gist(own.report?.report))) own.report = { report, sinceMs: nowMs }
  if (isDeepStrictEqual(gist(report), gist(fleet.head.report))) return Infinity
  if (nowMs - (own.report?.sinceMs ?? 0) < REPORT_MS) return REPORT_MS
  yield* startChore(own, 'report', commitEntry(own.context, fleet, { head: { ...fleet.head, report } }))
  return Infinity
}

/** Starts a background task, unless a task with the same key is running or is in the pause after its run. */
export function* startChore(own: Leader, key: string, work: Routine, pauseMs = 0): Routine {
  const chore = own.chores.get(key) ?? { isBusy: false, failures: 0 }
  if (chore.isBusy) return
  own.chores.set(key, Object.assign(chore, { isBusy: true }))
  yield* spawn(runChore(own.context, chore, work, pauseMs))
}

function* runChore({ loops }: Context, chore: Chore, work: Routine, pauseMs: number): Routine {
  const outcome = yield* attemptIsolated(work)
  // STALE is not a failure. It only means that another entry was committed first.
  const failure = outcome.ok || outcome.failure.code === 'STALE' ? undefined : outcome.failure
  chore.failures = failure ? chore.failures + 1 : 0
  // Only repeated failures are reported, because a single failure is often just a restart or an election.
  chore.failure = chore.failures > 2 ? failure : undefined
  loops.wake(STEPS_LOOP)
  yield* sleep(failure ? backoffMs(...RETRY_MS, chore.failures - 1) : pauseMs)
  chore.isBusy = false
  loops.wake(STEPS_LOOP)
}
