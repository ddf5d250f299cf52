/**
 * Chooses the host for `vm create`, a move or a failover. It takes account of recent choices that are not in the log
 * yet.
 */
import type { VmId } from '../../../protocols/ids.ts'
import { type Routine, suspend } from '../../base/routine.ts'
import type { Host, PlaceRequest } from '../../placement/filters.ts'
import { type Circumstances, placeMember, placingMember } from '../../placement/groups.ts'
import { type Supposed, supposing } from '../../placement/hosts.ts'
import type { Placement } from '../../placement/place.ts'
import { rulesOf } from '../../placement/rules.ts'
import { memory } from '../../toolkit/feature.ts'
import { runSearch } from './search.ts'
import type { Context } from './context.ts'

type Peer = Pick<Context, 'memories' | 'ports'>

/**
 * The time for which the choice of a host for a VM is remembered. It covers the time from a move's preflight until the
 * log has the move or its reservation, over a slow link.
 */
const CHOSEN_MS = 10_000

/**
 * The recently chosen hosts for VMs with `apart` or `together` rules. Some of them were only forecasts, so they only
 * set a preference, and the log decides what is allowed.
 */
const choicesOf = memory<Map<VmId, Supposed & { readonly atMs: number }>, Peer>(() => new Map())

/**
 * The longest queue of host choices. Further choices run without waiting for their turn, and the log may refuse some of
 * them.
 */
const WAITING_MAX = 256
/**
 * The queue of host choices, which run one at a time because each must see the result of the previous one. The first
 * entry is in progress.
 */
const waitingOf = memory<(() => void)[], Peer>(() => [])

export function* choose(
  peer: Peer,
  request: PlaceRequest,
  hosts: readonly Host[],
  given: Circumstances,
): Routine<Placement> {
  if (rulesOf(request).ties.length === 0) return placeMember(request, hosts, given)
  const search = choosing(peer, request, hosts, given)
  const waiting = waitingOf(peer)
  if (waiting.length >= WAITING_MAX) return yield* runSearch(search)
  yield* suspend((resume) => {
    if (waiting.push(resume) === 1) resume()
  })
  try {
    return yield* runSearch(search)
  } finally {
    waiting.shift()
    waiting[0]?.()
  }
}

function* choosing(
  peer: Peer,
  request: PlaceRequest,
  hosts: readonly Host[],
  given: Circumstances,
): Generator<void, Placement> {
  const { id = '', spec = '{}', vm: name } = request
  const chosen = choicesOf(peer)
  const nowMs = peer.ports.clock.nowMs()
  for (const [vm, { atMs }] of chosen) if (vm === id || nowMs - atMs > CHOSEN_MS) chosen.delete(vm)
  const followers = given.followers?.filter((each) => !chosen.has(each.id)) ?? []
  const hint =
    chosen.size > 0 &&
    (yield* placingMember(request, supposing(hosts, [...chosen.values()], id), { ...given, followers }))
  const placed = yield* placingMember(
    request,
    hosts,
    hint && hint.ok ? { ...given, preferred: [hint.host] } : given,
  )
  if (placed.ok) chosen.set(id, { id, name, spec, host: placed.host, atMs: peer.ports.clock.nowMs() })
  return placed
}

/** Forgets the host that was chosen for a VM. Call it once the log has the VM, or never will. */
export const forgetChoice = (peer: Peer, vm: VmId): void => void choicesOf(peer).delete(vm)
