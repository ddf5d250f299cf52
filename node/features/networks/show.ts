/** Handles `network show`, without asking other peers. */
import type { PeerId } from '../../../protocols/ids.ts'
import { numberOf, printAddress, rangeOf } from '../../../protocols/ipv4.ts'
import type { NetworkDetail } from '../../rpc/operations/network-access.ts'
import { entriesOf } from '../../state/network-entries.ts'
import type { MeshNetwork } from '../../state/networks.ts'
import { fullNameOf, uniqueNameOf } from '../../toolkit/lookup.ts'
import { reaches } from './changes.ts'
import { findNetwork, showNetwork } from './networks.ts'
import type { Card } from './routing/cards.ts'
import { targetsOf } from './routing/ways-in.ts'
import { showRules } from './rules.ts'
import type { Context, Handlers } from './context.ts'

export const NETWORK_DETAIL = {
  'network.show': (context, { params }) => detailOf(context, findNetwork(context, params.name)),
} satisfies Handlers

function detailOf(context: Context, network: MeshNetwork): NetworkDetail {
  const { peers, sites } = context.agreement.mesh.state
  const cards = context.routing
    .cardsOf(network.id)
    .toSorted((a, b) => numberOf(a.address) - numberOf(b.address))
  const entries = entriesOf(network)
  const nameOf = (host: PeerId): string => uniqueNameOf(context, host)
  const siteOf = (id = ''): string => sites[id]?.name ?? id
  const routes = entries.flatMap(({ host, lan }) =>
    lan
      ? { site: siteOf(peers[host]?.site), host: nameOf(host), command: routeCommand(network, lan.via) }
      : [],
  )
  const members = (service: string, isHealthy: boolean): string[] =>
    cards
      .filter(({ healthy, services }) => services.includes(service) && healthy === isHealthy)
      .map(fullNameOf)
  const blockText = (at: string): string =>
    `${printAddress(rangeOf(network.subnet).first + Number(at) * network.blockSize)}/${32 - Math.log2(network.blockSize)}`
  return {
    ...showNetwork(context, network),
    vms: cards.map((card) => {
      const { address, host, name, site, tags, vm: id } = card
      return { id, name, site, host: nameOf(host), address, state: stateOf(context, card), tags: [...tags] }
    }),
    services: [...new Set(cards.flatMap(({ services }) => services))]
      .sort()
      .map((name) => ({ name, healthy: members(name, true), others: members(name, false) })),
    rules: showRules(network),
    entries: entries.map(({ address, host }) => ({
      host: nameOf(host),
      address,
      reachable: reaches(context, host),
    })),
    ports: entries.flatMap(({ host, ports }) =>
      ports.map(({ name, vm, ...port }) => ({
        host: nameOf(host),
        ...port,
        kind: vm === undefined ? ('service' as const) : ('vm' as const),
        target: cards.find((card) => card.vm === vm)?.name ?? name,
        addresses: targetsOf({ name, vm }, cards).map(({ address }) => address),
      })),
    ),
    laptops: entries.flatMap(
      ({ host, laptops }) =>
        laptops?.all.map(({ address, key, name }) => ({
          name,
          address,
          host: nameOf(host),
          port: laptops.port,
          publicKey: key,
        })) ?? [],
    ),
    routes,
    opensRoute: routes.some(({ site }) => site === context.config.identity.siteName)
      ? null
      : `godwit network route ${network.name}`,
    blocks: [...Map.groupBy(Object.keys(network.blocks), (at) => siteOf(network.blocks[at]?.site))].map(
      ([site, all]) => ({ site, subnets: all.map(blockText) }),
    ),
  }
}

function stateOf(context: Context, { healthy, host, running }: Card): NetworkDetail['vms'][number]['state'] {
  if (!running) return 'stopped'
  if (!reaches(context, host)) return 'unreachable'
  return healthy ? 'running' : 'unhealthy'
}

export const routeCommand = ({ subnet }: MeshNetwork, via = 'ADDRESS-OF-THE-HOST'): string =>
  `ip route add ${subnet} via ${via}`
