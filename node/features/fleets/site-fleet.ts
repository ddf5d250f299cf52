/**
 * Performs the steps of one fleet (node/features/fleets/rules/site-steps.ts) at a site's leader. A new leader rebuilds
 * all in-memory state.
 */
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import type { FleetReport } from '../../../protocols/fleets.ts'
import { newUlid, type PeerId } from '../../../protocols/ids.ts'
import { SOURCES_MAX } from '../../../protocols/limits.ts'
import { refuseIf } from '../../../protocols/outcome.ts'
import { type Routine, sleep } from '../../base/routine.ts'
import {
  fleetNamed,
  type ListedRevision,
  type MeshFleet,
  newestNumber,
  stableOf,
} from '../../state/fleets/mesh-fleets.ts'
import { fleetAt, type SiteFleet } from '../../state/fleets/site-fleets.ts'
import type { SiteVm } from '../../state/site.ts'
import { ask } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import type { Loop, Rest } from '../../toolkit/loops.ts'
import { reachedHosts } from '../placement/load.ts'
import { hostRefuses, siteRefuses } from '../vms/changes.ts'
import { createNew } from '../vms/creation.ts'
import { revisionsOf } from './revisions.ts'
import { type BeforeUpdate, disksOf, nameOf, type Target, targetOf } from './rules/members.ts'
import { type Facts, type Step, stepsOf } from './rules/site-steps.ts'
import { commitEntry } from './site-entries.ts'
import { leadHosts } from './site-hosts.ts'
import {
  awaitsRestore,
  confirm,
  followMesh,
  isConfirmed,
  isPaused,
  type Leader,
  localTime,
  publishReport,
  startChore,
  STEPS_LOOP,
} from './site-leader.ts'
import { Trials } from './site-trials.ts'
import { placedIn } from '../../state/fleets/fleet-vms.ts'
import type { Context } from './context.ts'

/**
 * The delay before each run of the loop that performs a fleet's steps. The loop waits because log entries arrive in
 * batches.
 */
const SETTLE_MS = 50
/**
 * The polling interval while the fleet depends on the time of day, on load or on a shutdown, which all change without a
 * log entry.
 */
const TIME_MS = 5_000
/** The pause between two checks of a VM, keyed by the phase of the VM's update. */
const CHECK_MS: Readonly<Record<string, number>> = {
  checking: 1_000,
  returning: 1_000,
  baking: 3_000,
  stuck: 30_000,
}
/**
 * The time that the site gets to tell the mesh that its update has begun. The VM is shut down only afterwards, because
 * it may be the site's router.
 */
const ANNOUNCE_MS = 3_000
/** A host waits a moment for the recovery point of an update, and then for the old guest's sign of life. */
const POINT_ANSWER_MS = 15_000
/** The age at which the recovery point for an update is made again. */
const POINT_MS = 600_000
const AWAITING = { code: 'awaits-restore', why: 'its VMs may come back from a backup of this site' }

/** The leader's in-memory state for a fleet of VMs. */
type Memory = Leader & {
  readonly trials: Trials
  point?: (BeforeUpdate & { readonly of: string; readonly atMs: number }) | undefined
}

const memories = memory(() => new Map<string, Memory>())

/**
 * The loop that drives the site's fleets. A run of the loop never waits but spawns a fleet's steps, so each step begins
 * in the state for which it was planned.
 */
export const FLEET_STEPS: Loop<Context> = {
  name: STEPS_LOOP,
  on: 'site-leader',
  due: (context) => [...new Set([...fleetNames(context), ...memories(context).keys()])],
  delayMs: SETTLE_MS,
  run(context, name) {
    const all = memories(context)
    if (!fleetNames(context).includes(name)) return void all.delete(name)
    if (!all.has(name))
      all.set(name, { context, name, trials: new Trials(context), chores: new Map(), fetched: new Set() })
    const listed = fleetNamed(context.agreement.mesh.state, name)
    const own = all.get(name) as Memory
    return listed?.isOfHosts ? leadHosts(own, listed) : look(own)
  },
  end: (context) => memories(context).clear(),
}

const fleetNames = ({ agreement: { mesh, site } }: Context): string[] =>
  Object.keys({ ...mesh.state.fleets, ...site.state.fleets })

function* look(own: Memory): Routine<Rest> {
  const { mesh, site } = own.context.agreement
  const fleet = fleetAt(site.state, own.name)
  const listed = fleetNamed(mesh.state, own.name)
  const target = targetOf(fleet.head)
  const all = placedIn(site.state, fleet)
  const isKnown = listed === undefined || (yield* followMesh(own, listed, fleet))
  const { next, refused, target: offer } = (isKnown && own.offer) || {}
  for (const host of all.length > 0 ? all.map(({ vm }) => vm.host) : [undefined])
    if (next !== undefined && !own.fetched.has(holding(host, next.images)))
      yield* startChore(own, `next ${host}`, fetchImages(own, host, next.images, next.listed, true))
  const unread = isKnown ? undefined : own.chores.get('offer')?.failure
  if (fleet.version === 0 && refused === undefined) return { restMs: Infinity, failure: unread }
  own.trials.noteStops(all)
  if (target?.count.cpu !== undefined) own.trials.measure(all, fleet.head.count)
  // A site that cannot read the fleet revision that the mesh offers continues with its current target revision.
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
  const noteOf = (fault: Failure) => ({ why: describeFailure(fault), code: 'other' })
  let shown: FleetReport | undefined
  if (refused !== undefined)
    shown = { ...report, target: refused.revision, state: 'blocked', ...noteOf(refused.failure) }
  else if (unread !== undefined && report.state === 'current') {
    const why = `it cannot fetch the revision: ${describeFailure(unread)}`
    shown = { ...report, target: newestNumber(listed), state: 'blocked', why, code: 'other' }
  } else if (report.state === 'held') {
    const names = Array.from({ length: target?.count.max ?? 1 }, (_, index) => nameOf(own.name, index))
    const hasForks = Object.values(site.state.vms).some(({ name, origin }) => origin && names.includes(name))
    const isEmpty = fleet.members.length === 0 && (hasForks || awaitsRestore(own.context))
    shown = { ...report, target: offer?.revision ?? report.target, ...(isEmpty && AWAITING) }
  } else if (failure !== undefined) {
    const isBlocked = update?.kind !== 'confirm' && report.state !== 'failed'
    shown = { ...report, ...noteOf(failure), ...(isBlocked && { state: 'blocked' }) }
  } else if (!isOutdated && update?.kind !== 'confirm') shown = report
  const reportInMs = shown === undefined ? Infinity : yield* publishReport(own, fleet, shown)
  // An update may be blocked by the disks in its recovery point, which is made again after POINT_MS.
  const awaitsPoint = report.state === 'blocked' && own.point !== undefined
  const watchesTime =
    report.state === 'waiting' ||
    awaitsPoint ||
    own.trials.lingering.size > 0 ||
    target?.count.min !== target?.count.max
  return { restMs: Math.min(reportInMs, watchesTime ? TIME_MS : Infinity), failure: failure ?? unread }
}

function factsOf(
  own: Memory,
  { head }: SiteFleet,
  target: Target | undefined,
  listed: MeshFleet | undefined,
): Omit<Facts, 'isOutdated'> {
  const { config, ports } = own.context
  const { point } = own
  return {
    site: config.identity.site,
    siteName: config.identity.siteName,
    time: () => localTime(own, target?.timeZone),
    newId: () => newUlid(own.context.observation.time().nowMs, ports.dice),
    isConfirmed: isConfirmed(own),
    isPaused: isPaused(listed, head),
    stable: (listed && stableOf(listed)?.number) ?? 0,
    loads: own.trials.loads,
    hasImages: (host) => own.fetched.has(holding(host, target?.images ?? [])),
    pointOf: (vm) =>
      point?.of === stateOf(vm, target) && ports.clock.nowMs() - point.atMs < POINT_MS ? point : undefined,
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
    mayUseReserve: hasLostHost(context),
    dryRun: false,
  }
  const images = target.images.map((each) => ({ ...each, name: each.image }))
  yield* createNew(context, params, images, vm)
}

/** A fleet's new VM counts as the replacement of a lost VM if its site has lost a host within this time. */
const REPLACEMENT_MS = 7 * 86_400_000

/** Returns whether a host of this site was lately removed with its VMs, as when a spare replaces it. */
function hasLostHost({ agreement, config, observation }: Memory['context']): boolean {
  const sinceMs = observation.time().nowMs - REPLACEMENT_MS
  return Object.values(agreement.mesh.state.removed ?? {}).some(
    ({ atMs, orphans, site }) => site === config.identity.site && orphans > 0 && atMs > sinceMs,
  )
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
  const { disks, hasSign = false } = yield* ask(
    own.context,
    vm.host,
    'fleet.point',
    { name: vm.id },
    { timeoutMs: POINT_ANSWER_MS },
  )
  if (disks === undefined) return
  yield* sleep(Math.max(0, atMs + ANNOUNCE_MS - clock.nowMs()))
  own.point = { of, disks, hasSign, atMs }
}

const holding = (host: PeerId | undefined, images: DiskState): string => `${host} ${imagesOf(images).join()}`

const stateOf = ({ epoch, id, spec }: SiteVm, target: Target | undefined): string =>
  JSON.stringify([id, epoch, spec, target?.revision])
