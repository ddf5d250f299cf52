/**
 * Computes the plan for the router of one network on one host. The function is pure. In a live move the VM's packets
 * go:
 *
 *                          at the source        at the destination              elsewhere
 *   its card names `to`    to the guest         from tunnels: to the new card   to the source
 *                                               from guests: to the source
 *   the guest has stopped  to the destination   the same                        the same
 *   the VM is taken        the same             to the guest                    to the destination, once they know
 *
 * Invariant: a host passes a packet on only to a host that has, or is ready to get, a higher epoch than its own. So
 * stale routes make detours, and no loops.
 */
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import type { LocalCard, RouterPlan } from '../../../drivers/network/router.ts'
import { tagsOf, waysIn } from './ways-in.ts'
import { type Card, type Known, presentCards, type Silence } from './cards.ts'
import { namesOf } from './names.ts'

type Viewpoint = {
  readonly self: PeerId
  /** The name of this host's site. */
  readonly site: string
  readonly silence: Silence
  /** The VMs of this host whose guests have stopped for their live moves. */
  readonly stopped: ReadonlySet<VmId>
  /** The subnets of all networks of the mesh. */
  readonly subnets: readonly string[]
}

export function planOf(known: Known, view: Viewpoint): RouterPlan {
  const { claims, network } = known
  const { id, name, subnet } = network
  const { self, silence, site, stopped, subnets } = view
  const winners = [...known.winners.values()]
  const present = presentCards(winners, silence)
  const ways = waysIn(network, self, present)
  const here = new Set(claims.flatMap(({ hasLeft, host, vm }) => (host === self && !hasLeft ? [vm] : [])))
  const routes = { ...ways.routes }
  const cards: LocalCard[] = []
  for (const card of winners) {
    const { address, hasLeft, host, to = host, vm } = card
    const next = hasLeft || (host === self && stopped.has(vm)) ? to : host
    if (next !== self) routes[address] = next
    if (!hasLeft && (next === self || to === self)) cards.push(localCard(card))
    else if (next !== self && here.has(vm)) cards.push({ ...localCard(card), isLeaving: true })
  }
  return {
    ...ways,
    id,
    name,
    subnet,
    otherSubnets: subnets.filter((each) => each !== subnet),
    cards,
    routes,
    names: namesOf(present, site),
    // The firewall's tags also cover a VM that has left, and whose new host has not announced it yet.
    tags: tagsOf(network, winners),
  }
}

const localCard = ({ address, mac, name, rateMbit, vm }: Card): LocalCard => ({
  vm,
  name,
  mac,
  address,
  ...(rateMbit !== undefined && { rateMbit }),
})
