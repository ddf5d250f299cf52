/** Receives, lists and deletes the replicas that this peer holds. Other peers may only add replicas. */
import { compareHomes } from '../../../protocols/epoch.ts'
import { siteIdOfVm, type VmId } from '../../../protocols/ids.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import { waitFor } from '../../base/routine.ts'
import type { Params } from '../../rpc/operations.ts'
import type { ReplicaView } from '../../rpc/operations/replicas.ts'
import { homeOf, type MeshState } from '../../state/mesh.ts'
import { find, findVm, PREFIX_MIN, theOne } from '../../toolkit/lookup.ts'
import { misdatedPoints } from './choice-by-date.ts'
import { demandProof, PROOFS } from './proofs.ts'
import type { Context, Handlers } from './context.ts'
import { whyNotExact, whyNotWholePoint } from '../../rpc/exact-names.ts'

export const REPLICAS = {
  ...PROOFS,

  *'replica.offer'(context, { params }) {
    const check = () => demandProof(context, params.host, params.point)
    return yield* context.points.receiver.offer(params, check)
  },

  *'replica.settings'({ points }, { params: { settings, vm } }) {
    refuseIf(points.receiver.refusalOfSettings(vm, settings))
    return yield* points.settings.put(settings)
  },

  'replica.list': (context) => viewsOf(context),

  *'replica.delete'(context, { params }) {
    const named = viewsOf(context).map((each) => ({ ...each, id: each.vm }))
    const { siteName } = context.config.identity
    const found = must(find('replica', params.name, named, siteName))
    refuseIf(whyNotExact('replica', params.name, found, siteName))
    const { vm } = found
    const chosen = unwanted(replicasOf(context, vm), params, context.observation.time().latestMs)
    if (chosen.length === 0)
      refuse({
        code: 'NO_POINT',
        vm: params.name,
        which: 'before that time here, except the newest and any that a wrong clock has dated',
      })
    const view = viewOf(context, chosen)
    if (params.dryRun) return view
    yield* waitFor((done) => context.points.holdings.remove(vm, chosen, done))
    context.ports.events.record('replicas-deleted', { vm, name: view.name, points: view.points })
    return view
  },
} satisfies Handlers

function unwanted(all: Point[], { beforeMs, point }: Params<'replica.delete'>, nowMs: number): Point[] {
  if (point === undefined) {
    if (beforeMs === undefined) return all
    // A replica whose date is in doubt is deleted only if a later replica is old enough.
    const doubted = misdatedPoints(all, nowMs)
    const last = all.findLastIndex((each) => each.atMs < beforeMs && !doubted.has(each))
    return all.slice(0, -1).filter((each, at) => at <= last && (each.atMs < beforeMs || doubted.has(each)))
  }
  const typed = point.toUpperCase()
  const isTyped = ({ id }: Point): boolean =>
    typed.length >= PREFIX_MIN && (id.startsWith(typed) || id.endsWith(typed))
  const found = must(theOne('recovery point', point, [all.filter(isTyped)], ({ id }) => id))
  refuseIf(whyNotWholePoint(point, found))
  return [found]
}

const replicasOf = ({ points }: Context, vm: VmId): Point[] =>
  points.holdings.of(vm).flatMap(({ point, role }) => (role === 'replica' ? [point] : []))

const viewsOf = (context: Context): ReplicaView[] =>
  context.points.holdings
    .vms()
    .map((vm) => replicasOf(context, vm))
    .flatMap((points) => (points.length > 0 ? [viewOf(context, points)] : []))

/** @param points The replicas of one VM. The list must not be empty. */
function viewOf(context: Context, points: readonly Point[]): ReplicaView {
  const { mesh } = context.agreement
  const oldest = points[0] as Point
  const newest = context.points.settings.applyTo(points.at(-1) as Point)
  const { atMs, name, vm } = newest
  // A VM that still exists is listed under its current name, because another VM may have the name in its points by now.
  const present = findVm(context, vm)
  const site = present.ok ? homeOf(mesh.state, vm).site : siteOfPoint(mesh.state, newest)
  return {
    vm,
    name: present.ok ? present.value.name : name,
    site: mesh.state.sites[site]?.name ?? site,
    points: points.length,
    oldest: new Date(oldest.atMs).toISOString(),
    newest: new Date(atMs).toISOString(),
  }
}

/**
 * Returns the site at which a point was taken. The name in the point holds only there: a VM that is recovered at another
 * site gets a new name if that site has a VM of the old name.
 */
function siteOfPoint(mesh: MeshState, { epoch, host = '', vm }: Point): string {
  const home = homeOf(mesh, vm)
  if (compareHomes(epoch, home.epoch) >= 0) return home.site
  return (mesh.peers[host] ?? mesh.removed?.[host])?.site ?? siteIdOfVm(vm)
}
