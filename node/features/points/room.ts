/** What peers ask each other about the room that points take, and about where they belong. */
import { imagesOf } from '../../../protocols/disk-state.ts'
import { type Done, ok } from '../../../protocols/outcome.ts'
import { all, inOrder } from '../../base/tasks.ts'
import { freedBytesCb } from './host/freed-bytes.ts'
import { type Holding, imagesIn } from './host/holdings.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atHost } from '../../toolkit/old/forwarding.ts'

/** Snapshots of one holder, on each side, that a snapshot is compared with. */
const NEIGHBOURS = 8
/** An operator waits for the list. */
const COUNT_MS = 10_000

export const POINT_ROOM = {
  'point.follow'(context, call) {
    atHost(context, call, ({ id }) => {
      context.points.following.take(id, call.params.holder, call.params.ids)
      call.done(ok({}))
    })
  },

  'point.frees'({ points, ports, retention, vms }, { params: { name: vm }, done }) {
    const holdings = points.holdings.of(vm)
    const used = [...imagesOf(vms.grantOf(vm)?.disks ?? []), ...ports.drivers.disks.neededImages(vm)]
    const owners = retention.references()
    const isShared = (image: string, { point }: Holding): boolean =>
      owners.get(image)?.some(({ kind, name }) => kind !== 'point' || name !== point.name) === true ||
      holdings.some((other) => other.point !== point && imagesIn(other.point).includes(image))
    const snapshots = holdings.filter(({ point }) => point.snapshot !== undefined)
    const count = (holding: Holding, next: Done<[string, number]>): void => {
      const [at, among] = [holdings.indexOf(holding), snapshots.indexOf(holding)]
      const near = [
        holdings[at - 1],
        holdings[at + 1],
        ...snapshots.slice(Math.max(0, among - NEIGHBOURS), among + NEIGHBOURS + 1),
      ]
      const others = near.flatMap((each) => (each && each !== holding ? imagesIn(each.point) : []))
      inOrder(
        imagesIn(holding.point).filter((image) => !isShared(image, holding)),
        (image, counted: Done<number>) => freedBytesCb(ports, image, [...others, ...used], counted),
        (sizes) =>
          next(sizes.ok ? ok([holding.point.id, sizes.value.reduce((sum, size) => sum + size, 0)]) : sizes),
      )
    }
    inOrder(snapshots, count, (counted) => done(counted.ok ? ok(Object.fromEntries(counted.value)) : counted))
  },
} satisfies HandlersCb

/** By the id of each snapshot, the sum over its holders. It lacks those that no holder has counted in time. */
export function askFreed(
  { rpc }: Context,
  snapshots: readonly { readonly vm: string; readonly holders: readonly { readonly peer: string }[] }[],
  done: (freed: Map<string, number>) => void,
): void {
  const holders = new Set(snapshots.flatMap((each) => each.holders.map(({ peer }) => peer)))
  const freed = new Map<string, number>()
  const ask = (peer: string, next: () => void): void => {
    const answered: Done<Record<string, number>> = (outcome) => {
      for (const [id, bytes] of Object.entries(outcome.ok ? outcome.value : {}))
        freed.set(id, bytes + (freed.get(id) ?? 0))
      next()
    }
    rpc.call(peer, 'point.frees', { name: snapshots[0]?.vm ?? '' }, answered, { timeoutMs: COUNT_MS })
  }
  all(holders, ask, () => done(freed))
}
