/** At a site's leader, for a fleet of either kind: takes the target from the mesh, runs work beside the loop, and reports. */
import { isDeepStrictEqual } from 'node:util'
import type { Failure } from '../../../protocols/errors.ts'
import type { FleetReport } from '../../../protocols/fleets.ts'
import { refuse } from '../../../protocols/outcome.ts'
import type { WallTime } from '../../../protocols/rate/schedule.ts'
import { wallTimeIn } from '../../base/config/wall-time.ts'
import { attempt, attemptIsolated, type Routine, sleep, spawn } from '../../base/routine.ts'
import { backoffMs } from '../../base/tasks.ts'
import { candidateOf, type MeshFleet } from '../../state/mesh-fleets.ts'
import type { Head, SiteFleet } from '../../state/site-fleets.ts'
import { catchUp } from '../../toolkit/logs.ts'
import { commitEntry } from './site-entries.ts'
import { type Offer, readOffer } from './site-offers.ts'
import type { Context } from './context.ts'

export const STEPS_LOOP = 'fleet-steps'

/** After failures in a row: room, quota or a link may take days to come. */
const RETRY_MS = [1_000, 30_000] as const
/** A site may begin a candidate for this long after the mesh's leader has confirmed it. */
const CONFIRMED_MS = 10_000
/** Each report goes to every peer, so a state that passes sooner is left out. */
const REPORT_MS = 300

/** Work that is in progress or pauses, under its name. `failure` is set once it has failed several times in a row. */
type Chore = { isBusy: boolean; failures: number; failure?: Failure | undefined }

/** What the leader remembers of one fleet. A new leader rebuilds it. */
export type Leader = {
  readonly context: Context
  readonly name: string
  readonly chores: Map<string, Chore>
  /** Hosts, each with images that it has. */
  readonly fetched: Set<string>
  /** `of`: the state of the mesh and the target from which it follows. */
  offer?: Offer & { readonly of: string }
  confirmedMs?: number
  report?: { readonly report: FleetReport; readonly sinceMs: number }
  zone?: { readonly name: string; readonly time: ReturnType<typeof wallTimeIn> }
  /** Of a fleet of hosts: their last report, and since when each is silent. */
  hosts?: { readonly report: FleetReport; readonly silentSinceMs: ReadonlyMap<string, number> }
}

/** @returns Whether `own.offer` is that of the present state. */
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
  // A site that catches up with the log passes through revisions that are long over.
  if (target.file !== head.target?.file && !isConfirmed(own)) return yield* confirm(own)
  own.fetched.clear()
  for (const chore of own.chores.values()) Object.assign(chore, { failures: 0, failure: undefined })
  const floor = target.isProven ? target.revision : head.floor
  yield* commitEntry(own.context, fleet, { head: { ...head, target, floor } })
}

/** Whether a candidate that is the site's target may not begin. */
export const isPaused = (listed: MeshFleet | undefined, { target }: Head): boolean =>
  listed === undefined || listed.isPaused || candidateOf(listed)?.file.image !== target?.file

/** Without a zone, in that of this host. */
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

/** @returns The time until it has to be called again. */
export function* publishReport(
  own: Leader,
  fleet: SiteFleet,
  { why, ...rest }: FleetReport,
): Routine<number> {
  const report = { ...rest, ...(why && { why: why.slice(0, 300) }) }
  const nowMs = own.context.ports.clock.nowMs()
  // The same obstacle may have other numbers at each attempt.
  const gist = (each: FleetReport | undefined): unknown => ({
    ...each,
    why: each?.why?.replaceAll(/[\d.]+/g, ''),
  })
  if (!isDeepStrictEqual(gist(report), gist(own.report?.report))) own.report = { report, sinceMs: nowMs }
  if (isDeepStrictEqual(gist(report), gist(fleet.head.report))) return Infinity
  if (nowMs - (own.report?.sinceMs ?? 0) < REPORT_MS) return REPORT_MS
  yield* startChore(own, 'report', commitEntry(own.context, fleet, { head: { ...fleet.head, report } }))
  return Infinity
}

/** Does nothing while work of that name is in progress or pauses. */
export function* startChore(own: Leader, key: string, work: Routine, pauseMs = 0): Routine {
  const chore = own.chores.get(key) ?? { isBusy: false, failures: 0 }
  if (chore.isBusy) return
  own.chores.set(key, Object.assign(chore, { isBusy: true }))
  yield* spawn(runChore(own.context, chore, work, pauseMs))
}

function* runChore({ loops }: Context, chore: Chore, work: Routine, pauseMs: number): Routine {
  const outcome = yield* attemptIsolated(work)
  // Another entry was first.
  const failure = outcome.ok || outcome.failure.code === 'STALE' ? undefined : outcome.failure
  chore.failures = failure ? chore.failures + 1 : 0
  // One failure is often only a restart or an election.
  chore.failure = chore.failures > 2 ? failure : undefined
  loops.wake(STEPS_LOOP)
  yield* sleep(failure ? backoffMs(...RETRY_MS, chore.failures - 1) : pauseMs)
  chore.isBusy = false
  loops.wake(STEPS_LOOP)
}
