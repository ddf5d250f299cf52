/**
 * Defines the problems of ports that are published at several entry hosts. A port with a single entry host has no
 * problem of its own, because the problem of its host or site says the same.
 */
import { listed } from '../../../base/text.ts'
import type { PeerView } from '../../../rpc/views.ts'
import { entriesOf } from '../../../state/network-entries.ts'
import type { MeshNetwork } from '../../../state/networks.ts'
import { type Cases, isOut, type Known, placesOf, row, type SharedPort, timeOf } from './row.ts'
import { isAlone } from './site-rows.ts'

export const INGRESS_ROWS = {
  'lost-ingress': row<SharedPort>({
    level: 'act',
    of: (known) => portsWithSilentHosts(known).filter(({ answering }) => answering.length === 0),
    title: (ports) => `No entry host answers for ${portsText(ports)}`,
    text: ([port]) =>
      `The entry hosts of ${portsText([port])} are ${placesOf(port.silent)}. Clients may not get through until one of them is back, or you publish the port at another host.`,
    next: ([{ network }]) => ['godwit', 'network', 'show', network],
    does: () => 'see the published ports and their entry hosts',
  }),
  'lost-entry-host': row<SharedPort>({
    level: 'watch',
    of: (known) => portsWithSilentHosts(known).filter(({ answering }) => answering.length > 0),
    title: (ports) => `An entry host does not answer for ${portsText(ports)}`,
    text: ([port]) =>
      `Clients can still use ${portsText([port])} at ${placesOf(port.answering)}. Connections to ${placesOf(port.silent)} may fail.`,
    since: ({ silent }) => timeOf(silent[0]?.outOfSightSince),
    next: ([{ network }]) => ['godwit', 'network', 'show', network],
    does: () => 'see the published ports and their entry hosts',
  }),
}

/** Returns the ports that several entry hosts publish under the same number, and for the same target. */
export function findSharedPorts(networks: readonly MeshNetwork[], peers: readonly PeerView[]): SharedPort[] {
  const peersById = new Map(peers.map((peer) => [peer.id, peer]))
  return networks.flatMap((network) => {
    const published = entriesOf(network).flatMap(({ host, ports }) =>
      ports.map((each) => ({ ...each, host })),
    )
    const groups = Map.groupBy(published, ({ name, port, protocol, targetPort, vm }) =>
      [protocol, port, vm ?? name, targetPort].join(),
    )
    return [...groups.values()].flatMap((group) => {
      const [first, second] = group
      if (first === undefined || second === undefined) return []
      const hosts = group.flatMap(({ host }) => peersById.get(host) ?? [])
      return {
        network: network.name,
        port: `${first.port}/${first.protocol}`,
        answering: hosts.filter((host) => !isOut(host)),
        silent: hosts.filter(isOut),
      }
    })
  })
}

/** A site that is cut off from all others cannot tell which entry hosts work, so its peers report no port. */
function portsWithSilentHosts(known: Known): SharedPort[] {
  const { sharedPorts = [] } = known
  return isAlone(known) ? [] : sharedPorts.filter(({ silent }) => silent.length > 0)
}

const portsText = (ports: Cases<SharedPort>): string =>
  listed(ports.map(({ network, port }) => `port ${port} of network ${network}`))
