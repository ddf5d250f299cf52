/** Answers other peers' requests about the space that snapshots take, and about the host to which they should move. */
import { imagesOf } from '../../../protocols/disk-state.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import { ask } from '../../toolkit/ask.ts'
import { atHost } from '../../toolkit/forwarding.ts'
import { freedBytes } from './host/freed-bytes.ts'
import { type Holding, imagesIn } from './host/holdings.ts'
import type { Context, Handlers } from './context.ts'

/**
 * The number of earlier and of later snapshots on the same holder with which a snapshot is compared to estimate the
 * space that its deletion would free.
 */
const NEIGHBOURS = 8
/**
 * The timeout for a peer to count the bytes of the snapshots that it holds, while an operator waits for the list of
 * snapshots.
 */
const COUNT_MS = 10_000

export const POINT_ROOM = {
  *'point.follow'(context, call) {
    const { id } = yield* atHost(context, call)
    context.points.following.take(id, call.params.holder, call.params.ids)
    return {}
  },

  *'point.frees'({ points, ports, retention, vms }, { params: { name: vm } }) {
    const holdings = points.holdings.of(vm)
    const used = [...imagesOf(vms.grantOf(vm)?.disks ?? []), ...ports.drivers.disks.neededImages(vm)]
    const owners = retention.references()
    const isShared = (image: string, { point }: Holding): boolean =>
      owners.get(image)?.some(({ kind, name }) => kind !== 'point' || name !== point.name) === true ||
      holdings.some((other) => other.point !== point && imagesIn(other.point).includes(image))
    const snapshots = holdings.filter(({ point }) => point.snapshot !== undefined)
    const freed: Record<string, number> = {}
    for (const [among, holding] of snapshots.entries()) {
      const at = holdings.indexOf(holding)
      const near = [
        holdings[at - 1],
        holdings[at + 1],
        ...snapshots.slice(Math.max(0, among - NEIGHBOURS), among + NEIGHBOURS + 1),
      ]
      const others = near.flatMap((each) => (each && each !== holding ? imagesIn(each.point) : []))
      let bytes = 0
      for (const image of imagesIn(holding.point).filter((each) => !isShared(each, holding)))
        bytes += yield* freedBytes(ports, image, [...others, ...used])
      freed[holding.point.id] = bytes
    }
    return freed
  },
} satisfies Handlers

/**
 * Returns the bytes that deleting each snapshot would free on all its holders, keyed by id. A snapshot is missing if no
 * holder has counted it in time.
 */
export function* askFreed(
  context: Context,
  snapshots: readonly { readonly vm: string; readonly holders: readonly { readonly peer: string }[] }[],
): Routine<Map<string, number>> {
  const holders = new Set(snapshots.flatMap((each) => each.holders.map(({ peer }) => peer)))
  const freed = new Map<string, number>()
  const name = snapshots[0]?.vm ?? ''
  yield* parallel(holders, function* (peer) {
    const counted = yield* attempt(ask(context, peer, 'point.frees', { name }, { timeoutMs: COUNT_MS }))
    for (const [id, bytes] of Object.entries(counted.ok ? counted.value : {}))
      freed.set(id, bytes + (freed.get(id) ?? 0))
  })
  return freed
}
