/**
 * Decides which NIC wins when several claim the same address: first by the higher serial number of the address, then by
 * the VM's higher epoch.
 */
import type { Claim, Page } from '../../../../protocols/cards/messages.ts'
import { compareEpochs } from '../../../../protocols/epoch.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { overlaps } from '../../../../protocols/ipv4.ts'
import { gatewayOf } from '../../../../protocols/networks.ts'
import { entriesOf, laptopsOf } from '../../../state/network-entries.ts'
import type { MeshNetwork } from '../../../state/networks.ts'

/** The name that a VM had at a site that it has left by a recovery or an evacuation. `site` is the site's name. */
export type FormerName = { readonly name: string; readonly site: string }

/**
 * A NIC's claim to an address, with the host that announces it. `site` is the site's name. `isLost` is set if the host
 * has not answered for LOST_MS.
 */
export type Card = Claim & {
  readonly host: PeerId
  readonly site: string
  readonly isLost?: boolean
  readonly formerNames?: readonly FormerName[]
}

/** The hosts that do not answer. */
export type Silence = ReadonlyMap<PeerId, 'unreachable' | 'lost'>

/** The state of a network according to the announcements of all hosts. */
export type Known = {
  readonly network: MeshNetwork
  readonly claims: readonly Card[]
  /** For each address, the NIC that wins among all that announce it. The order is the same on every peer. */
  readonly winners: ReadonlyMap<string, Card>
  /** The hosts that run a router for the network. */
  readonly hosts: ReadonlySet<PeerId>
}

export function knownOf(
  network: MeshNetwork,
  pages: readonly Pick<Page, 'claims' | 'host' | 'site'>[],
  formerNamesOf: (claim: Claim) => FormerName[] = () => [],
): Known {
  const claims = pages.flatMap(({ claims, host, site }) =>
    claims
      .filter((claim) => claim.network === network.id)
      .map((claim) => ({ ...claim, host, site, formerNames: formerNamesOf(claim) })),
  )
  const winners = winnersOf(network, claims)
  const destinations = winners
    .values()
    .flatMap(({ hasLeft, to }) => (hasLeft || to === undefined ? [] : [to]))
  const hosts = new Set([
    ...claims.map(({ host }) => host),
    ...destinations,
    ...Object.keys(network.entries ?? {}),
  ])
  return { network, claims, winners, hosts }
}

function winnersOf(network: MeshNetwork, claims: readonly Card[]): Map<string, Card> {
  const taken = new Map(
    [...entriesOf(network), ...laptopsOf(network)].map(({ address, serial }) => [address, serial]),
  )
  taken.set(gatewayOf(network.subnet), Infinity)
  const winners = new Map<string, Card>()
  for (const card of claims) {
    const { address, serial } = card
    const other = winners.get(address)
    if (!overlaps(network.subnet, address) || serial <= (taken.get(address) ?? 0)) continue
    if (other === undefined || compare(card, other) > 0) winners.set(address, card)
  }
  return new Map([...winners].sort(([a], [b]) => (a < b ? -1 : 1)))
}

const compare = (a: Card, b: Card): number =>
  a.serial - b.serial ||
  compareEpochs(a.epoch, b.epoch) ||
  Number(b.hasLeft === true) - Number(a.hasLeft === true) ||
  (a.host < b.host ? 1 : -1)

/**
 * Returns the NICs that own their addresses, as clients should see them. A VM on an unreachable host counts as
 * unhealthy only if one of its services has a healthy VM elsewhere, because the peer may be down while its guests run.
 */
export function presentCards(winners: readonly Card[], silence: Silence): Card[] {
  const cards = winners.filter(({ hasLeft }) => hasLeft !== true)
  const served = new Set(
    cards.flatMap(({ healthy, host, services }) => (healthy && !silence.has(host) ? services : [])),
  )
  return cards.map((card) => {
    if (silence.get(card.host) === 'lost') return { ...card, healthy: false, isLost: true }
    return silence.has(card.host) && card.services.some((each) => served.has(each))
      ? { ...card, healthy: false }
      : card
  })
}
