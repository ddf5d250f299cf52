/** At a site's leader: performs the steps of one fleet (node/features/fleets/rules/site-steps.ts). A new leader rebuilds what this one keeps in memory. */
import { isDeepStrictEqual } from 'node:util'
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import { FLEETS, TRANSITIONS } from '../../../protocols/features.ts'
import type { FleetReport } from '../../../protocols/fleets.ts'
import { newUlid, type PeerId } from '../../../protocols/ids.ts'
import { SOURCES_MAX } from '../../../protocols/limits.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { wallTimeIn } from '../../base/config/wall-time.ts'
import { attempt, attemptIsolated, type Routine, sleep, spawn } from '../../base/routine.ts'
import { backoffMs } from '../../base/tasks.ts'
import {
  candidateOf,
  fleetNamed,
  type ListedRevision,
  type MeshFleet,
  newestNumber,
} from '../../state/mesh-fleets.ts'
import { fleetAt, type Head, type SiteFleet } from '../../state/site-fleets.ts'
import type { SiteVm } from '../../state/site.ts'
import { ask } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import { catchUp } from '../../toolkit/logs.ts'
import type { Loop, Rest } from '../../toolkit/loops.ts'
import { reachedHosts } from '../placement/load.ts'
import { hostRefuses, siteRefuses } from '../vms/changes.ts'
import { createNew } from '../vms/creation.ts'
import { revisionsOf } from './revisions.ts'
import { disksOf, nameOf, type Target, targetOf } from './rules/members.ts'
import { type Facts, type Step, stepsOf } from './rules/site-steps.ts'
import { commitEntry } from './site-entries.ts'
import { type Offer, readOffer } from './site-offers.ts'
import { Trials } from './site-trials.ts'
import { placedIn } from '../../state/fleet-vms.ts'
import type { Context } from './context.ts'

/** Entries come in batches. */
const SETTLE_MS = 50
/** While hours, load or a shutdown matter, which change without an entry. */
const TIME_MS = 5_000
/** Between two checks of a VM, by its phase. */
const CHECK_MS: Readonly<Record<string, number>> = {
  checking: 1_000,
  returning: 1_000,
  baking: 3_000,
  stuck: 30_000,
}
/** After failures in a row: room, quota or a link may take days to come. */
const RETRY_MS = [1_000, 30_000] as const
/** A site may begin a candidate for this long after the mesh's leader has confirmed it. */
const CONFIRMED_MS = 10_000
/** Before a shutdown the mesh hears that the site has begun: the VM may be its router. */
const ANNOUNCE_MS = 3_000
/** A recovery point that is older is made again. */
const POINT_MS = 600_000
/** Each report goes to every peer, so a state that passes sooner is left out. */
const REPORT_MS = 300

/** Work that is in progress or pauses, under its name. `failure` is set once it has failed several times in a row. */
type Chore = { isBusy: boolean; failures: number; failure?: Failure | undefined }

/** What the leader remembers of one fleet. */
type Memory = {
  readonly context: Context
  readonly name: string
  readonly trials: Trials
  readonly chores: Map<string, Chore>
  /** Hosts, each with images that it has. */
  readonly fetched: Set<string>
  /** `of`: the state of the mesh and the target from which it follows. */
  offer?: Offer & { readonly of: string }
  confirmedMs?: number
  point?: { readonly of: string; readonly disks: DiskState; readonly atMs: number } | undefined
  report?: { readonly report: FleetReport; readonly sinceMs: number }
  zone?: { readonly name: string; readonly time: ReturnType<typeof wallTimeIn> }
}

const memories = memory(() => new Map<string, Memory>())

/** A pass never waits: it spawns the steps, which thus begin in the state from which they follow. */
export const FLEET_STEPS: Loop<Context> = {
  name: 'fleet-steps',
  on: 'site-leader',
  level: FLEETS,
  due: (context) => [...new Set([...fleetNames(context), ...memories(context).keys()])],
  delayMs: SETTLE_MS,
  run(context, name) {
    const all = memories(context)
    if (!fleetNames(context).includes(name)) return void all.delete(name)
    if (!all.has(name))
      all.set(name, { context, name, trials: new Trials(context), chores: new Map(), fetched: new Set() })
    return look(all.get(name) as Memory)
  },
  end: (context) => memories(context).clear(),
}

const fleetNames = ({ agreement: { mesh, site } }: Context): string[] =>
  Object.keys({ ...mesh.state.fleets, ...site.state.fleets })

function* look(own: Memory): Routine<Rest> {
  const { mesh, site } = own.context.agreement
  const [fleet, listed] = [fleetAt(site.state, own.name), fleetNamed(mesh.state, own.name)]
  const [target, all] = [targetOf(fleet.head), placedIn(site.state, fleet)]
  const isKnown = listed === undefined || (yield* followMesh(own, listed, fleet))
  const { next, refused, target: offer } = (isKnown && own.offer) || {}
  for (const host of all.length > 0 ? all.map(({ vm }) => vm.host) : [undefined])
    if (next !== undefined && !own.fetched.has(holding(host, next.images)))
      yield* startChore(own, `next ${host}`, fetchImages(own, host, next.images, next.listed, true))
  const unread = isKnown ? undefined : own.chores.get('offer')?.failure
  if (fleet.version === 0 && refused === undefined) return { restMs: Infinity, failure: unread }
  own.trials.noteStops(all)
  if (target?.count.cpu !== undefined) own.trials.measure(all, fleet.head.count)
  // A site that cannot read the offer goes on with its target.
  const isOutdated = isKnown
    ? offer !== undefined && !own.chores.get('target')?.failure
    : unread === undefined
  const { report, update, upkeep } = stepsOf(site.state, fleet, {
    ...factsOf(own, fleet, target, listed),
    isOutdated,
  })
  const steps = [...upkeep, ['the update', update] as const].flatMap(([what, step]) =>
    step ? { key: `${step.kind} ${what}`, step } : [],
  )
  for (const { key, step } of steps) {
    const pauseMs = step.kind === 'check' ? CHECK_MS[step.placed.member.phase] : 0
    yield* startChore(own, key, perform(own, step, fleet), pauseMs)
  }
  const failure = steps.map(({ key }) => own.chores.get(key)?.failure).find(Boolean)
  let shown: FleetReport | undefined
  if (refused !== undefined)
    shown = { ...report, target: refused.revision, state: 'blocked', why: describeFailure(refused.failure) }
  else if (unread !== undefined && report.state === 'current') {
    const why = `it cannot fetch the revision: ${describeFailure(unread)}`
    shown = { ...report, target: newestNumber(listed), state: 'blocked', why }
  } else if (report.state === 'held') shown = { ...report, target: offer?.revision ?? report.target }
  else if (failure !== undefined) {
    const isBlocked = update?.kind !== 'confirm' && report.state !== 'failed'
    shown = { ...report, why: describeFailure(failure), ...(isBlocked && { state: 'blocked' }) }
  } else if (!isOutdated && update?.kind !== 'confirm') shown = report
  const reportInMs = shown === undefined ? Infinity : yield* publishReport(own, fleet, shown)
  const watchesTime =
    report.state === 'waiting' || own.trials.lingering.size > 0 || target?.count.min !== target?.count.max
  return { restMs: Math.min(reportInMs, watchesTime ? TIME_MS : Infinity), failure: failure ?? unread }
}

/** @returns Whether `own.offer` is that of the present state. */
function* followMesh(own: Memory, listed: MeshFleet, fleet: SiteFleet): Routine<boolean> {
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

function* loadOffer(own: Memory, listed: MeshFleet, head: Head, of: string): Routine {
  own.offer = { ...(yield* readOffer(own.context, listed, head)), of }
}

function* commitTarget(own: Memory, fleet: SiteFleet, target: NonNullable<Head['target']>): Routine {
  const { head } = fleet
  // A site that catches up with the log passes through revisions that are long over.
  if (target.file !== head.target?.file && !isConfirmed(own)) return yield* confirm(own)
  own.fetched.clear()
  for (const chore of own.chores.values()) Object.assign(chore, { failures: 0, failure: undefined })
  const floor = target.isProven ? target.revision : head.floor
  yield* commitEntry(own.context, fleet, { head: { ...head, target, floor } })
}

function factsOf(
  own: Memory,
  { head }: SiteFleet,
  target: Target | undefined,
  listed: MeshFleet | undefined,
): Omit<Facts, 'isOutdated'> {
  const { config, ports } = own.context
  const name = target?.timeZone ?? ''
  if (name !== own.zone?.name) own.zone = { name, time: wallTimeIn(name) }
  const { point, zone } = own
  return {
    site: config.identity.site,
    siteName: config.identity.siteName,
    time: () => (name === '' ? config.limits.wallTime : zone.time)(ports.clock.wallMs()),
    newId: () => newUlid(ports.clock.wallMs(), ports.dice),
    isConfirmed: isConfirmed(own),
    isPaused:
      listed === undefined || listed.isPaused || candidateOf(listed)?.file.image !== head.target?.file,
    keepsTrials: own.context.agreement.site.level >= TRANSITIONS,
    loads: own.trials.loads,
    hasImages: (host) => own.fetched.has(holding(host, target?.images ?? [])),
    pointOf: (vm) =>
      point?.of === stateOf(vm, target) && ports.clock.nowMs() - point.atMs < POINT_MS
        ? point.disks
        : undefined,
    lingerMs: ({ id }) => {
      const sinceMs = own.trials.lingering.get(id)
      return sinceMs === undefined ? undefined : ports.clock.nowMs() - sinceMs
    },
    trialOf: (member) => own.trials.of(member),
  }
}

function* perform(own: Memory, step: Step, fleet: SiteFleet): Routine {
  const { context } = own
  const target = targetOf(fleet.head)
  if (step.kind === 'commit') {
    yield* commitEntry(context, fleet, step.entry)
    if (step.entry.change?.spec !== undefined) own.point = undefined
    return
  }
  if (step.kind === 'check') return yield* own.trials.check(step.placed)
  if (step.kind === 'confirm' || target === undefined) return yield* confirm(own)
  if (step.kind === 'point') return yield* makePoint(own, step.vm, step.spec, target)
  if (step.kind === 'fetch') {
    const listed = fleetNamed(context.agreement.mesh.state, fleet.name)?.revisions.find(
      ({ number }) => number === target.revision,
    )
    return yield* fetchImages(own, step.host, target.images, listed, false)
  }
  const { index, isSpare, vm } = step.member
  const params = {
    spec: { ...target.spec, name: nameOf(fleet.name, index), disks: disksOf(target.spec, index) },
    start: !isSpare,
    dryRun: false,
  }
  const images = target.images.map((each) => ({ ...each, name: each.image }))
  yield* createNew(context, params, images, vm)
}

function* fetchImages(
  own: Memory,
  host: PeerId | undefined,
  needed: DiskState,
  listed: ListedRevision | undefined,
  isNext: boolean,
): Routine {
  const { config } = own.context
  const images = needed.map(({ bytes, image }) => ({ image, bytes }))
  const holders = listed ? revisionsOf(own.context).holders(listed).slice(0, SOURCES_MAX) : []
  const peer = host ?? reachedHosts(own.context)[0] ?? config.identity.peer
  const params = { name: own.name, images, holders, isNext }
  const { isDone } = yield* ask(own.context, peer, 'fleet.fetch', params)
  if (isDone) own.fetched.add(holding(host, images))
}

function* makePoint(own: Memory, vm: SiteVm, spec: string, target: Target): Routine {
  const { clock } = own.context.ports
  refuseIf(siteRefuses(own.context, vm, spec) ?? hostRefuses(own.context, vm, spec))
  const of = stateOf(vm, target)
  const atMs = clock.nowMs()
  const { disks } = yield* ask(own.context, vm.host, 'fleet.point', { name: vm.id })
  if (disks === undefined) return
  yield* sleep(Math.max(0, atMs + ANNOUNCE_MS - clock.nowMs()))
  own.point = { of, disks, atMs }
}

function isConfirmed(own: Memory): boolean {
  return own.context.ports.clock.nowMs() - (own.confirmedMs ?? -Infinity) < CONFIRMED_MS
}

function* confirm(own: Memory): Routine {
  const read = yield* attempt(catchUp(own.context, 'mesh'))
  if (!read.ok)
    refuse({
      code: 'USAGE',
      why: 'the site does not reach the mesh, which may have withdrawn the revision',
    })
  own.confirmedMs = own.context.ports.clock.nowMs()
}

/** @returns The time until it has to be called again. */
function* publishReport(own: Memory, fleet: SiteFleet, { why, ...rest }: FleetReport): Routine<number> {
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
function* startChore(own: Memory, key: string, work: Routine, pauseMs = 0): Routine {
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
  loops.wake(FLEET_STEPS.name)
  yield* sleep(failure ? backoffMs(...RETRY_MS, chore.failures - 1) : pauseMs)
  chore.isBusy = false
  loops.wake(FLEET_STEPS.name)
}

const holding = (host: PeerId | undefined, images: DiskState): string => `${host} ${imagesOf(images).join()}`

const stateOf = ({ epoch, id, spec }: SiteVm, target: Target | undefined): string =>
  JSON.stringify([id, epoch, spec, target?.revision])
