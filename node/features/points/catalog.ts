/** Finds the recovery points of a VM. No log has them, so each peer that is connected is asked for those that it holds. */
import { compareEpochs, printEpoch } from '../../../protocols/epoch.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { POINTS_LISTED_MAX, POINTS_PAGE } from '../../../protocols/limits.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { comparePoints, lineageAfter, type Point } from '../../../protocols/points.ts'
import { all, firstFound } from '../../base/tasks.ts'
import type { Holding } from './host/holdings.ts'
import type { Choice, PointView, Summary } from '../../rpc/operations/points.ts'
import type { FoundVm, Named } from '../../rpc/call.ts'
import { VM_ID } from '../../rpc/operations/row.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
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
import { outcomeOf, resolveVm } from '../../toolkit/old/resolver.ts'
import { compare } from '../../base/collections.ts'
import { askFreed } from './room.ts'
import { waitingFor } from '../../toolkit/old/bridge.ts'

export type Found = Summary & {
  /** This peer first. */
  readonly holders: readonly { readonly peer: PeerId; readonly role: string }[]
}

export type Catalog = {
  /** As the operator has typed it, or its name. */
  readonly name: string
  /** The oldest first. */
  readonly points: readonly Found[]
  /** Names of the peers that did not answer. */
  readonly missing: readonly string[]
}

type OfVm = Catalog & { readonly vm: string }

export const POINT_CATALOG = {
  'point.list'(context, { params: { name, snapshots }, done }) {
    findPointsCb(context, name, snapshots, (found) => {
      if (!found.ok) return done(found)
      const { missing, points } = found.value
      const view = viewing(context, found.value)
      const shown = points.filter(({ snapshot }) => !snapshots || snapshot !== undefined)
      if (!snapshots) return done(ok({ points: shown.map(view), missing: [...missing] }))
      askFreed(context, shown, (freed) => {
        const counted = shown.map((each) => ({ ...view(each), freesBytes: freed.get(each.id) ?? null }))
        done(ok({ points: counted, missing: [...missing] }))
      })
    })
  },

  'point.show'(context, { params, done }) {
    findPointsCb(context, params.name, false, (found) => {
      const chosen = found.ok ? choose(found.value, params) : found
      done(
        found.ok && chosen.ok ? ok(viewing(context, found.value)(chosen.value)) : (chosen as Outcome<never>),
      )
    })
  },

  /** The newest point is part of every answer, because the VM's present state descends from it. */
  'point.page'({ points: { holdings } }, { params: { after, name, snapshots }, done }) {
    const vms = holdings.vms().filter((vm) => vm === name || holdings.of(vm).at(-1)?.point.name === name)
    const wanted = vms
      .flatMap((vm) =>
        holdings.of(vm).filter((each, at, own) => !snapshots || each.point.snapshot || at === own.length - 1),
      )
      .filter(({ point }) => point.id > after)
      .toSorted((a, b) => compare(a.point.id, b.point.id))
    done(ok({ points: wanted.slice(0, POINTS_PAGE).map(summaryOf), hasMore: wanted.length > POINTS_PAGE }))
  },

  'point.read'({ points }, { params: { id, name }, done }) {
    const holding = points.holdings.of(name).find(({ point }) => point.id === id)
    done(
      holding === undefined
        ? failed({ code: 'NOT_FOUND', what: 'recovery point', name: id })
        : ok(holding.point),
    )
  },
} satisfies HandlersCb

/**
 * A VM that no site has any more is found by the name in its points, or by its id.
 *
 * @param snapshots Only these, and the newest point of each holder.
 */
export function findPointsCb(context: Context, typed: string, snapshots: boolean, done: Done<OfVm>): void {
  // The holders know an id whatever its site says.
  if (VM_ID.test(typed)) return askHolders(context, typed, findVm(context, typed), snapshots, done)
  resolveVm(context, typed, (resolution) =>
    askHolders(context, typed, outcomeOf(resolution), snapshots, done),
  )
}

function askHolders(
  context: Context,
  typed: string,
  vm: Outcome<FoundVm>,
  snapshots: boolean,
  done: Done<OfVm>,
): void {
  const { config } = context
  if (!vm.ok && vm.failure.code !== 'NOT_FOUND') return done(vm)
  const asked = vm.ok ? vm.value.id : splitName(typed).name
  const peers = [...new Set([config.identity.peer, ...context.observation.liveness.awake()])]
  const connected = new Set([config.identity.peer, ...context.observation.liveness.reached()])
  const read = (peer: PeerId, next: (points: Summary[] | undefined) => void): void =>
    connected.has(peer) ? readPages(context, peer, { name: asked, snapshots }, [], next) : next(undefined)
  all(peers, read, (answers) => {
    const held = peers.flatMap((peer, at) => answers[at]?.map((point) => ({ peer, point })) ?? [])
    const points = [...Map.groupBy(held, ({ point }) => point.id).values()].map((same) => ({
      ...(same[0]?.point as Summary),
      holders: same.map(({ peer, point }) => ({ peer, role: point.role })),
    }))
    const missing = peers.flatMap((peer, at) => (answers[at] ? [] : [uniqueNameOf(context, peer)])).toSorted()
    points.sort(comparePoints)
    const one = vm.ok ? vm : find('vm', typed, ownersOf(context, points), '')
    if (!one.ok) return done(!vm.ok && one.failure.code === 'NOT_FOUND' ? vm : one)
    const { id, name } = one.value
    done(ok({ vm: id, name, points: withLineages(points.filter((each) => each.vm === id)), missing }))
  })
}

/** Each VM once, under the name in its newest point. A VM that exists has been renamed since, and goes by its present name. */
function ownersOf(context: Context, points: readonly Summary[]): Named[] {
  const present = new Map(reportedVms(context).map((vm) => [vm.id, vm]))
  const names = new Map(points.map(({ name, vm }) => [vm, name]))
  return [...names].map(([id, name]) => present.get(id) ?? { id, name, site: homeNameOf(context, id) ?? '' })
}

/** A host does not know from which snapshot a VM descends that has moved to it. The last point of an earlier epoch does. */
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

/** Undefined if the peer does not answer. One of an earlier version holds none. */
function readPages(
  context: Context,
  peer: PeerId,
  asked: { readonly name: string; readonly snapshots: boolean },
  earlier: readonly Summary[],
  done: (points: Summary[] | undefined) => void,
): void {
  context.rpc.call(peer, 'point.page', { ...asked, after: earlier.at(-1)?.id ?? '' }, (page) => {
    if (!page.ok) return done(page.failure.code === 'UNSUPPORTED' ? [] : undefined)
    const points = [...earlier, ...page.value.points]
    if (!page.value.hasMore) return done(points)
    if (points.length >= POINTS_LISTED_MAX || points.length === earlier.length) return done(undefined)
    readPages(context, peer, asked, points, done)
  })
}

/** By name or id, by time, or the newest. */
export function choose({ missing, name, points }: Catalog, { atMs, point }: Choice): Outcome<Found> {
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
  const found = points.findLast((each) => each.atMs <= (atMs ?? Infinity))
  if (found !== undefined) return ok(found)
  const [oldest] = points
  const which = oldest && `as old as ${iso(atMs ?? 0)}: its oldest is of ${iso(oldest.atMs)}`
  return failed({ code: 'NO_POINT', vm: name, which: which ?? 'yet', ...silent })
}

/** The whole point, from any of its holders. */
export function readPointCb({ rpc }: Context, { holders, id, name, vm }: Found, done: Done<Point>): void {
  firstFound(
    holders,
    ({ peer }, next: (point: Point | undefined) => void) =>
      rpc.call(peer, 'point.read', { name: vm, id }, (outcome) =>
        next(outcome.ok ? outcome.value : undefined),
      ),
    (point) =>
      done(point === undefined ? failed({ code: 'NO_POINT', vm: name, which: `named ${id}` }) : ok(point)),
  )
}

export function viewing(context: Context, { points }: Catalog): (point: Found) => PointView {
  const snapshots = new Map(points.flatMap(({ id, snapshot }) => (snapshot ? [[id, snapshot]] : [])))
  const current = lineageAfter(points.at(-1)).find((id) => snapshots.has(id))
  return ({
    atMs,
    bytes,
    cause,
    description = '',
    epoch,
    guest,
    hasMemory = false,
    holders,
    id,
    lineage,
    name,
    snapshot = '',
    vm,
  }) => ({
    id,
    vm,
    name,
    at: iso(atMs),
    epoch: printEpoch(epoch),
    cause,
    snapshot,
    description,
    parent: lineage.map((each) => snapshots.get(each)).find(Boolean) ?? '',
    isCurrent: id === current,
    guest,
    hasMemory,
    bytes,
    holders: holders.map(({ peer }) => uniqueNameOf(context, peer)),
  })
}

function summaryOf({ point, role }: Holding): Summary {
  const { atMs, cause, description, disks, epoch, guest, id, lineage, name, number, snapshot, vm } = point
  const bytes = disks.reduce((sum, disk) => sum + disk.bytes, 0)
  const named = {
    ...(snapshot && { snapshot }),
    ...(description && { description }),
    ...(point.memory && { hasMemory: true }),
  }
  return { id, vm, name, epoch, number, atMs, cause, lineage, guest, bytes, role, ...named }
}

const iso = (atMs: number): string => new Date(atMs).toISOString()

export const findPoints = waitingFor(findPointsCb)

export const readPoint = waitingFor(readPointCb)
