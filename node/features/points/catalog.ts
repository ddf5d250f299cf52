/** Finds the recovery points of a VM. No log lists them, so each connected peer is asked for the points that it holds. */
import { compareEpochs, printEpoch } from '../../../protocols/epoch.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { POINTS_LISTED_MAX, POINTS_PAGE } from '../../../protocols/limits.ts'
import { failed, must, ok, type Outcome, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { comparePoints, lineageAfter, type Point } from '../../../protocols/points.ts'
import { compare } from '../../base/collections.ts'
import { attempt, firstOf, parallel, type Routine } from '../../base/routine.ts'
import type { Named } from '../../rpc/call.ts'
import type { Choice, PointView, Summary } from '../../rpc/operations/points.ts'
import { VM_ID } from '../../rpc/operations/row.ts'
import { ask } from '../../toolkit/ask.ts'
import {
  find,
  findVm,
  homeNameOf,
  PREFIX_MIN,
  reportedVms,
  splitName,
  theOne,
  uniqueNameOf,
} from '../../toolkit/lookup.ts'
import { requireVm } from '../../toolkit/resolver.ts'
import { pointAt } from './choice-by-date.ts'
import type { Holding } from './host/holdings.ts'
import { askFreed } from './room.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { lacksRole } from '../../toolkit/own-rights.ts'
import type { Context, Handlers } from './context.ts'

export type Found = Summary & {
  /** The peers that hold the recovery point, with this peer first. */
  readonly holders: readonly {
    readonly peer: PeerId
    readonly role: string
    readonly hasChains?: boolean | undefined
  }[]
}

export type Catalog = {
  /** The VM's name, or the text by which the operator has named the VM. */
  readonly name: string
  /** The VM's name with its site, if the VM is gone. Its bare name may then lead to a namesake at another site. */
  readonly fullName?: string | undefined
  /** The VM's recovery points, the oldest first. */
  readonly points: readonly Found[]
  /** The names of the peers that did not answer. */
  readonly missing: readonly string[]
  /** The present time. A recovery point with a later date comes from a wrong clock. */
  readonly nowMs: number
}

/** The failures that mean that a peer has the recovery point, but denies this site access to it. */
const DENIALS: ReadonlySet<string> = new Set(['GUESTS_CLOSED', 'SIGNATURE_NEEDED', 'SITE_LIMITED'])

/** `point.read` answers BUSY after this time, well before the request times out. */
const RESOLVE_ANSWER_MS = 3_000

type OfVm = Catalog & { readonly vm: string }

export const POINT_CATALOG = {
  *'point.list'(context, { params: { name, snapshots } }) {
    const catalog = yield* findPoints(context, name, snapshots)
    const view = viewing(context, catalog)
    const missing = [...catalog.missing]
    if (!snapshots) return { points: catalog.points.map(view), missing }
    const shown = catalog.points.filter(({ snapshot }) => snapshot !== undefined)
    const freed = yield* askFreed(context, shown)
    const points = shown.map((each) => ({ ...view(each), freesBytes: freed.get(each.id) ?? null }))
    return { points, missing }
  },

  *'point.show'(context, { params }) {
    const catalog = yield* findPoints(context, params.name, false)
    return viewing(context, catalog)(must(choose(catalog, params)))
  },

  /**
   * Returns one page of the recovery points that this peer holds of a VM. The newest point is included even if only
   * snapshots are requested, because the VM's current state descends from it.
   */
  'point.page'({ points }, { params: { after, name, snapshots } }) {
    const { holdings, settings } = points
    const vms = holdings.vms().filter((vm) => vm === name || points.nameOf(vm) === name)
    const wanted = vms
      .flatMap((vm) =>
        holdings.of(vm).filter((each, at, own) => !snapshots || each.point.snapshot || at === own.length - 1),
      )
      .filter(({ point }) => point.id > after)
      .toSorted((a, b) => compare(a.point.id, b.point.id))
    const page = wanted.slice(0, POINTS_PAGE).map((each) => ({
      ...summaryOf({ ...each, point: settings.applyTo(each.point) }),
      isStopped: settings.isStopped(each.point.vm),
    }))
    return { points: page, hasMore: wanted.length > POINTS_PAGE }
  },

  /** Returns a recovery point. A VM's newest replica comes with the VM's newest settings (host/held-settings.ts). */
  *'point.read'({ points }, { params: { asStored, evenDamaged, id, name } }) {
    const { point } =
      points.holdings.find({ id, vm: name }) ??
      refuse({ code: 'NOT_FOUND', what: 'recovery point', name: id })
    if (asStored) return points.settings.applyTo(point)
    const resolved = yield* points.resolver.resolveWithin(point, RESOLVE_ANSWER_MS)
    if (resolved === undefined)
      refuse({ code: 'BUSY', vm: point.name, by: 'the hashing of that recovery point' })
    if (resolved.isDamaged && !evenDamaged) refuse(damagedPoint(point))
    return points.settings.applyTo(resolved.point)
  },
} satisfies Handlers

export function* findPoint(context: Context, vm: string, choice: Choice): Routine<Found> {
  return must(choose(yield* findPoints(context, vm, false), choice))
}

/**
 * Returns the recovery points of a VM. A VM that no site has any more is found by its id, or by the name in its points.
 *
 * @param snapshots Whether to list only snapshots, plus the newest point of each holder.
 */
export function* findPoints(context: Context, typed: string, snapshots: boolean): Routine<OfVm> {
  // A VM's id needs no confirmation from the VM's site, because the peers that hold its recovery points know them by
  // that id.
  const vm = VM_ID.test(typed) ? findVm(context, typed) : yield* attempt(requireVm(context, typed))
  if (!vm.ok && vm.failure.code !== 'NOT_FOUND') refuse(vm.failure)
  const asked = vm.ok ? vm.value.id : splitName(typed).name
  const { missing, points } = yield* askHolders(context, { name: asked, snapshots })
  // Peers list no recovery points to a site that lacks the role to read them, so the missing role is reported here.
  if (vm.ok && points.length === 0)
    refuseIf(lacksRole(context, 'reading recovery points', 'operator', vm.value.siteId))
  const owner = vm.ok ? vm : find('vm', typed, ownersOf(context, points), '')
  if (!owner.ok) refuse(!vm.ok && owner.failure.code === 'NOT_FOUND' ? vm.failure : owner.failure)
  const { id, name, site } = owner.value
  const fullName = vm.ok || site === '' ? undefined : `${site}/${name}`
  const nowMs = context.observation.time().latestMs
  const own = withLineages(points.filter((each) => each.vm === id))
  return { vm: id, name, fullName, nowMs, points: own, missing }
}

type Question = { readonly name: string; readonly snapshots: boolean }

function* askHolders(context: Context, question: Question): Routine<Pick<Catalog, 'missing' | 'points'>> {
  const { config, observation } = context
  const peers = [...new Set([config.identity.peer, ...observation.liveness.awake()])]
  const connected = new Set([config.identity.peer, ...observation.liveness.reached()])
  const answers = yield* parallel(peers, function* (peer) {
    return connected.has(peer) ? yield* readPages(context, peer, question) : undefined
  })
  const held = peers.flatMap((peer, at) => answers[at]?.map((point) => ({ peer, point })) ?? [])
  const points = [...Map.groupBy(held, ({ point }) => point.id).values()].map((same) => ({
    ...(same[0]?.point as Summary),
    holders: same.map(({ peer, point }) => ({ peer, role: point.role, hasChains: point.hasChains })),
  }))
  const missing = peers.flatMap((peer, at) => (answers[at] ? [] : [uniqueNameOf(context, peer)]))
  return { points: points.toSorted(comparePoints), missing: missing.toSorted() }
}

/**
 * Returns the VMs to which the recovery points belong, each under the name in its newest point. A VM that still exists
 * must have been renamed, and is listed under its current name.
 */
function ownersOf(context: Context, points: readonly Summary[]): Named[] {
  const present = new Map(reportedVms(context).map((vm) => [vm.id, vm]))
  const names = new Map(points.map(({ name, vm }) => [vm, name]))
  return [...names].map(([id, name]) => present.get(id) ?? { id, name, site: homeNameOf(context, id) ?? '' })
}

/**
 * Fills in the missing ancestry of recovery points. A host does not know from which snapshot a VM descends that has
 * moved to it, so the ancestry is taken from the last point of an earlier epoch.
 */
function withLineages(points: readonly Found[]): Found[] {
  const whole: Found[] = []
  let inherited: string[] = []
  for (const point of points) {
    const last = whole.at(-1)
    if (last !== undefined && compareEpochs(last.epoch, point.epoch) < 0) inherited = lineageAfter(last)
    whole.push(point.lineage.length === 0 ? { ...point, lineage: inherited } : point)
  }
  return whole
}

/** Returns all matching recovery points that a peer holds, or `undefined` if it does not answer. */
function* readPages(context: Context, peer: PeerId, question: Question): Routine<Summary[] | undefined> {
  const points: Summary[] = []
  for (;;) {
    const after = points.at(-1)?.id ?? ''
    const page = yield* attempt(ask(context, peer, 'point.page', { ...question, after }))
    if (!page.ok) return undefined
    points.push(...page.value.points)
    if (!page.value.hasMore) return points
    if (points.length >= POINTS_LISTED_MAX || page.value.points.length === 0) return undefined
  }
}

/** Chooses a recovery point by snapshot name or id, or by time. The default is the newest point. */
export function choose(catalog: Catalog, { atMs, point }: Choice): Outcome<Found> {
  const { fullName: name = catalog.name, missing, nowMs, points } = catalog
  const silent = missing.length > 0 && { silent: missing.slice(0, 8) }
  if (point !== undefined) {
    const id = point.toUpperCase()
    const tries = [
      points.filter(({ snapshot }) => snapshot === point),
      points.filter((each) => id.length >= PREFIX_MIN && (each.id.startsWith(id) || each.id.endsWith(id))),
    ]
    const found = theOne('snapshot', point, tries, (each) => each.id)
    if (found.ok || found.failure.code !== 'NOT_FOUND') return found
    return failed({ code: 'NO_POINT', vm: name, which: `named ${point}`, ...silent })
  }
  const found = atMs === undefined ? ok(points.at(-1)) : pointAt(points, atMs, nowMs)
  if (!found.ok) return found
  if (found.value !== undefined) return ok(found.value)
  const [oldest] = points
  const which = oldest && `as old as ${iso(atMs ?? 0)}: its oldest is of ${iso(oldest.atMs)}`
  return failed({ code: 'NO_POINT', vm: name, which: which ?? 'yet', ...silent })
}

/**
 * Fetches the record of a recovery point from any peer that holds it. Its disks may be stored as deltas, so a caller
 * that needs their data must call `resolvePoint`.
 */
export function* readPoint(context: Context, { holders, id, name, vm }: Found): Routine<Point> {
  const refusals: Failure[] = []
  const point = yield* firstOf(holders, function* ({ hasChains, peer }) {
    const read = yield* attempt(
      ask(context, peer, 'point.read', { name: vm, id, ...(hasChains && { asStored: true }) }),
    )
    if (!read.ok && DENIALS.has(read.failure.code)) refusals.push(read.failure)
    return must(read)
  })
  return point ?? refuse(refusals[0] ?? { code: 'NO_POINT', vm: name, which: `named ${id}` })
}

export const damagedPoint = ({ id, name, snapshot }: Point): Failure => ({
  code: 'DISK_DAMAGED',
  what: `point ${snapshot ?? id} of ${name}`,
  next: `godwit vm points ${name}, and choose another point`,
})

export const otherHolders = ({ config }: Context, { holders }: Found): PeerId[] =>
  holders.map(({ peer }) => peer).filter((peer) => peer !== config.identity.peer)

/** Returns a recovery point that this peer holds, without asking other peers for their copies of it. */
export function ownPoint({ config }: Context, holding: Holding): Found {
  const summary = summaryOf(holding)
  return {
    ...summary,
    holders: [{ peer: config.identity.peer, role: summary.role, hasChains: summary.hasChains }],
  }
}

export function viewing(context: Context, { points }: Pick<Catalog, 'points'>): (point: Found) => PointView {
  const snapshots = new Map(points.flatMap(({ id, snapshot }) => (snapshot ? [[id, snapshot]] : [])))
  const current = lineageAfter(points.at(-1)).find((id) => snapshots.has(id))
  return (point) => ({
    id: point.id,
    vm: point.vm,
    name: point.name,
    at: iso(point.atMs),
    epoch: printEpoch(point.epoch),
    cause: point.cause,
    snapshot: point.snapshot ?? '',
    description: point.description ?? '',
    parent: point.lineage.map((each) => snapshots.get(each)).find(Boolean) ?? '',
    isCurrent: point.id === current,
    guest: point.guest,
    hasMemory: point.hasMemory ?? false,
    ...(point.holders.some(({ hasChains }) => hasChains) && { hasDeltas: true }),
    bytes: point.bytes,
    holders: point.holders.map(({ peer }) => uniqueNameOf(context, peer)),
    ...(point.holders.some(isReplica) && {
      replicaHolders: point.holders.filter(isReplica).map(({ peer }) => uniqueNameOf(context, peer)),
    }),
  })
}

const isReplica = ({ role }: Found['holders'][number]): boolean => role === 'replica'

function summaryOf({ point, role }: Holding): Summary {
  const { atMs, cause, description, disks, epoch, guest, id, lineage, name, number, snapshot, vm } = point
  const bytes = disks.reduce((sum, disk) => sum + disk.bytes, 0)
  const named = {
    ...(snapshot && { snapshot }),
    ...(description && { description }),
    ...(point.memory && { hasMemory: true }),
    ...(point.chains && { hasChains: true }),
  }
  return { id, vm, name, epoch, number, atMs, cause, lineage, guest, bytes, role, ...named }
}

const iso = (atMs: number): string => new Date(atMs).toISOString()
