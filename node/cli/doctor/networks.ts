/** Checks whether this host meets the requirements of networks, for `godwit doctor`. */
import type { Facts } from './checks.ts'
import { droppedForwards, hostFirewalls } from '../../drivers/network/linux/host-firewalls.ts'
import { hostDevices } from '../../drivers/network/linux/host-network.ts'
import { VETH } from '../../drivers/network/render/wiring.ts'
import { whyNoNetwork } from '../../placement/needs.ts'
import type { PeerView } from '../../rpc/views.ts'
import type { Session } from '../session.ts'

/**
 * Collects the facts for the `networks` check. Returns undefined in a mesh without networks, and on a host that has
 * neither guests nor routers.
 */
export async function networkFacts(session: Session, own: PeerView | undefined): Promise<Facts['networks']> {
  const networks = await session.get('network.list')
  if (networks.length === 0) return undefined
  const fault = own?.routerFault
  const isUsed = fault !== undefined || hostDevices().some((name) => VETH.test(name))
  if (!isUsed && own?.driver === 'none') return undefined
  // The peer is asked, because it may have other privileges and another PATH than this command.
  const { lacks = [], lans = [] } = (await session.get('host.abilities')).abilities?.networks ?? {}
  const overlaps = networks.flatMap((network) => whyNoNetwork(network, { lacks: [], lans }) ?? [])
  const firewalls = await hostFirewalls().catch(() => undefined)
  // The peer's router fault is omitted if it is about a firewall that is already listed.
  const isRepeated = firewalls?.some(({ drops }) => fault?.why.includes(drops)) === true
  return {
    isUsed,
    fault: isRepeated ? undefined : fault,
    lacks,
    overlaps,
    firewalls,
    dropped: await droppedForwards(),
  }
}
