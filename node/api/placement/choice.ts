/** The choice of a host for a command: `vm create`, a move, a failover. It steers around those that are not in the log yet. */
import type { VmId } from '../../../protocols/ids.ts'
import type { Host, PlaceRequest } from '../../placement/filters.ts'
import { type Circumstances, placeMember } from '../../placement/groups.ts'
import { type Supposed, supposing } from '../../placement/hosts.ts'
import type { Placement } from '../../placement/place.ts'
import { rulesOf } from '../../placement/rules.ts'
import { derived } from '../../state/mesh-index.ts'
import type { Context } from '../context.ts'

type Peer = Pick<Context, 'agreement' | 'ports'>

/** From the check of a move until its mark or reservation, over a slow link. */
const CHOSEN_MS = 10_000

/** The latest choices for VMs with ties. Some were only forecasts, so they refuse nothing and allow nothing: the log decides. */
const chosenAt = derived<Peer['agreement'], Map<VmId, Supposed & { readonly atMs: number }>>(() => new Map())

export function choose(
  { agreement, ports }: Peer,
  request: PlaceRequest,
  hosts: readonly Host[],
  given: Circumstances = {},
): Placement {
  const { id, spec, vm: name } = request
  if (id === undefined || spec === undefined || rulesOf(request).ties.length === 0)
    return placeMember(request, hosts, given)
  const [chosen, nowMs] = [chosenAt(agreement), ports.clock.nowMs()]
  for (const [vm, { atMs }] of chosen) if (vm === id || nowMs - atMs > CHOSEN_MS) chosen.delete(vm)
  const followers = given.followers?.filter((each) => !chosen.has(each.id)) ?? []
  const hint =
    chosen.size > 0 &&
    placeMember(request, supposing(hosts, [...chosen.values()], id), { ...given, followers })
  const placed = placeMember(request, hosts, hint && hint.ok ? { ...given, preferred: [hint.host] } : given)
  if (placed.ok) chosen.set(id, { id, name, spec, host: placed.host, atMs: nowMs })
  return placed
}

/** The log has the VM, or never will. */
export const forgetChoice = ({ agreement }: Peer, vm: VmId): void => void chosenAt(agreement).delete(vm)
