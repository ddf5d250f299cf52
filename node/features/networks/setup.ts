/** Creates a peer's `Tunnels`, and connects them to the state of its mesh. */
import type { Identity } from '../../../storage/records.ts'
import type { Agreement } from '../../cluster/agreement/agreement.ts'
import type { Observation } from '../../observation/observation.ts'
import type { SiteTraffic } from '../../observation/site-traffic.ts'
import type { Ports } from '../../ports.ts'
import { isRemoved } from '../../state/mesh.ts'
import { Tunnels } from './tunnels/tunnels.ts'
import type { KnownPeers } from '../../cluster/peers/known-peers.ts'
import type { Removal } from '../../cluster/peers/removal.ts'

type Parts = {
  readonly agreement: Agreement
  readonly network: { readonly knownPeers: KnownPeers; readonly removal: Removal }
  readonly observation: Pick<Observation, 'liveness'>
  readonly traffic: Pick<SiteTraffic, 'addOutside'>
}

export function tunnelsOf({ site }: Identity, ports: Ports, parts: Parts): Tunnels {
  const { agreement, network, observation, traffic } = parts
  const { knownPeers, removal } = network
  return new Tunnels(ports, {
    state: () => agreement.mesh.state,
    known: () => knownPeers.ids(),
    admits: (peer) => knownPeers.has(peer) && !isRemoved(agreement.mesh.state, peer) && !removal.isOut(),
    reaches: (peer) => observation.liveness.reaches(peer),
    count(peer, bytes) {
      if (agreement.mesh.state.peers[peer]?.site !== site) traffic.addOutside('networks', bytes)
    },
  })
}
