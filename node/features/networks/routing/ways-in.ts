/**
 * Builds the part of a router's plan that comes from the mesh's log: firewall rules, ingress hosts, published ports and
 * laptops.
 */
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { entriesOf, laptopsOf } from '../../../state/network-entries.ts'
import type { MeshNetwork } from '../../../state/networks.ts'
import type { RouterPlan } from '../../../drivers/network/router.ts'
import { isSameMachine } from '../../../vm/twins.ts'

type Card = {
  readonly address: string
  readonly vm: VmId
  readonly name: string
  readonly tags: readonly string[]
  readonly services: readonly string[]
  readonly running: boolean
  readonly healthy: boolean
}

/** Returns the rules and the ingress for this host's router. `routes` covers the other ingress hosts and their laptops. */
export function waysIn(
  network: MeshNetwork,
  self: PeerId,
  cards: readonly Card[],
): Pick<RouterPlan, 'default' | 'entry' | 'routes' | 'rules' | 'tags'> {
  const own = unclaimed(entriesOf(network), cards).find(({ host }) => host === self)
  const away = unclaimed([...entriesOf(network), ...laptopsOf(network)], cards).filter(
    ({ host }) => host !== self,
  )
  return {
    rules: [...network.rules],
    default: network.default,
    tags: tagsOf(network, cards),
    routes: Object.fromEntries(away.map(({ address, host }) => [address, host])),
    ...(own && {
      entry: {
        address: own.address,
        routesLan: own.lan !== undefined,
        ports: own.ports.map((each) => ({
          protocol: each.protocol,
          port: each.port,
          targets: addressesOf(targetsOf(each, cards)),
          targetPort: each.targetPort,
        })),
        ...(own.laptops && {
          laptops: {
            port: own.laptops.port,
            all: unclaimed(own.laptops.all, cards).map(({ address, key }) => ({ key, address })),
          },
        }),
      },
    }),
  }
}

/**
 * Returns the NICs behind a published port: the healthy VMs of a service, or one VM. A VM that is restored from a
 * backup has a new id. If the original VM is gone, the restored VM gets its published ports.
 */
export function targetsOf<C extends Card>(
  { name, vm }: { readonly name: string; readonly vm?: VmId | undefined },
  cards: readonly C[],
): C[] {
  if (vm === undefined)
    return cards.filter((card) => card.services.includes(name) && card.running && card.healthy)
  const own = cards.filter((card) => card.vm === vm)
  return own.length > 0 ? own : cards.filter((card) => card.name === name && isSameMachine(card.vm, vm))
}

/** Returns the addresses of each tag that a firewall rule names. */
export function tagsOf(
  network: MeshNetwork,
  cards: readonly Pick<Card, 'address' | 'tags'>[],
): RouterPlan['tags'] {
  const named = new Set(network.rules.flatMap(({ from, to }) => [from, to]))
  const tags = [...named].filter((tag) => tag !== 'any' && tag !== 'internet')
  return {
    ...Object.fromEntries(
      tags.map((tag) => [tag, addressesOf(cards.filter((card) => card.tags.includes(tag)))]),
    ),
    lan: addressesOf(unclaimed(entriesOf(network), cards)),
    laptops: addressesOf(unclaimed(laptopsOf(network), cards)),
  }
}

/**
 * Leaves out the ingress hosts and laptops whose address a VM claims. A restored log can bring back such a former
 * holder of an address.
 */
function unclaimed<T extends Pick<Card, 'address'>>(
  holders: readonly T[],
  cards: readonly Pick<Card, 'address'>[],
): T[] {
  const claimed = new Set(cards.map(({ address }) => address))
  return holders.filter(({ address }) => !claimed.has(address))
}

const addressesOf = (all: readonly { readonly address: string }[]): string[] =>
  all.map(({ address }) => address).sort()
