/** The choice of a host for a command: `vm create`, a move, a failover. It steers around those that are not in the log yet. */
import type { VmId } from '../../../protocols/ids.ts'
import type { Host, PlaceRequest } from '../../placement/filters.ts'
import { type Circumstances, placeMember, placingMember } from '../../placement/groups.ts'
import { type Supposed, supposing } from '../../placement/hosts.ts'
import type { Placement } from '../../placement/place.ts'
import { rulesOf } from '../../placement/rules.ts'
import { inSlices } from '../../placement/slices.ts'
import { derived } from '../../state/mesh-index.ts'
import type { Context } from '../../toolkit/context.ts'
import { suspending } from '../../toolkit/old/bridge.ts'

type Peer = Pick<Context, 'agreement' | 'ports'>

/** From the check of a move until its mark or reservation, over a slow link. */
const CHOSEN_MS = 10_000

/** The latest choices for VMs with ties. Some were only forecasts, so they refuse nothing and allow nothing: the log decides. */
const chosenAt = derived<Peer['agreement'], Map<VmId, Supposed & { readonly atMs: number }>>(() => new Map())

/** More choices than this do not wait for their turn, and the log may refuse some of them. */
const WAITING_MAX = 256
/** The first is in progress. Each has to see the result of the one before. */
const waitingAt = derived<Peer['agreement'], (() => void)[]>(() => [])

export function chooseCb(
  peer: Peer,
  request: PlaceRequest,
  hosts: readonly Host[],
  given: Circumstances,
  done: (placed: Placement) => void,
): void {
  if (rulesOf(request).ties.length === 0) return done(placeMember(request, hosts, given))
  const [{ clock }, search] = [peer.ports, choosing(peer, request, hosts, given)]
  const waiting = waitingAt(peer.agreement)
  if (waiting.length >= WAITING_MAX) return void inSlices(clock, search, done)
  const start = (): void =>
    void inSlices(clock, search, (placed) => {
      waiting.shift()
      waiting[0]?.()
      done(placed)
    })
  if (waiting.push(start) === 1) start()
}

function* choosing(
  { agreement, ports }: Peer,
  request: PlaceRequest,
  hosts: readonly Host[],
  given: Circumstances,
): Generator<void, Placement> {
  const { id = '', spec = '{}', vm: name } = request
  const [chosen, nowMs] = [chosenAt(agreement), ports.clock.nowMs()]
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
  if (placed.ok) chosen.set(id, { id, name, spec, host: placed.host, atMs: ports.clock.nowMs() })
  return placed
}

/** The log has the VM, or never will. */
export const forgetChoice = ({ agreement }: Peer, vm: VmId): void => void chosenAt(agreement).delete(vm)

export const choose = suspending(chooseCb)
