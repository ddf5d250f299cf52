/** The replicas that this peer holds. Other peers may only add to them. */
import type { VmId } from '../../../protocols/ids.ts'
import { failed, must, ok } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import type { ReplicaView } from '../../rpc/operations/replicas.ts'
import { homeOf } from '../../state/mesh.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { find, PREFIX_MIN, theOne } from '../../toolkit/lookup.ts'

export const REPLICAS = {
  'replica.offer': ({ points }, { params, done }) => points.receiver.offer(params, done),

  'replica.list': (context, { done }) => done(ok(viewsOf(context))),

  'replica.delete'(context, { params: { beforeMs, dryRun, name, point }, done }) {
    const named = viewsOf(context).map((each) => ({ ...each, id: each.vm }))
    const { vm } = must(find('replica', name, named, ''))
    const all = replicasOf(context, vm)
    const typed = point?.toUpperCase() ?? ''
    const isTyped = ({ id }: Point): boolean =>
      typed.length >= PREFIX_MIN && (id.startsWith(typed) || id.endsWith(typed))
    const chosen =
      point !== undefined
        ? [must(theOne('recovery point', point, [all.filter(isTyped)], ({ id }) => id))]
        : beforeMs === undefined
          ? all
          : all.slice(0, -1).filter(({ atMs }) => atMs < beforeMs)
    if (chosen.length === 0)
      return done(failed({ code: 'NO_POINT', vm: name, which: 'before that time here, but for the newest' }))
    const view = viewOf(context, chosen)
    const answer = ok(view)
    if (dryRun) return done(answer)
    context.points.holdings.remove(vm, chosen, (removed) => {
      if (removed.ok)
        context.ports.events.record('replicas-deleted', { vm, name: view.name, points: view.points })
      done(removed.ok ? answer : removed)
    })
  },
} satisfies HandlersCb

const replicasOf = ({ points }: Context, vm: VmId): Point[] =>
  points.holdings.of(vm).flatMap(({ point, role }) => (role === 'replica' ? [point] : []))

const viewsOf = (context: Context): ReplicaView[] =>
  context.points.holdings
    .vms()
    .map((vm) => replicasOf(context, vm))
    .flatMap((points) => (points.length > 0 ? [viewOf(context, points)] : []))

/** @param points Of one VM, at least one. */
function viewOf({ agreement: { mesh } }: Context, points: readonly Point[]): ReplicaView {
  const [oldest, { atMs, name, vm }] = [points[0] as Point, points.at(-1) as Point]
  const { site } = homeOf(mesh.state, vm)
  return {
    vm,
    name,
    site: mesh.state.sites[site]?.name ?? site,
    points: points.length,
    oldest: new Date(oldest.atMs).toISOString(),
    newest: new Date(atMs).toISOString(),
  }
}
