/**
 * Chooses a site for a VM. Digests may be minutes old, so they only decide which sites are asked. Each asked site
 * offers one host, and the planner weighs the offered hosts as if they were one site. The chosen site's Raft group
 * makes the final decision.
 */
import { compare } from '../../base/collections.ts'
import { weigh } from '../planner/plan.ts'
import { DEFAULT_POLICY } from '../planner/policy.ts'
import type { Size } from '../planner/snapshot.ts'
import { type MeanPrice, pricePoints } from './prices.ts'
import { NO_SIZE } from '../planner/pieces.ts'

export type Candidate = {
  readonly id: string
  readonly name: string
  readonly isOwn: boolean
  /** Whether the VM's data would cross a metered link. */
  readonly isMetered: boolean
  /** The site's free memory according to its digest, the summary that it gossips. */
  readonly freeMiB: number
  /** The score that the VM's placement preferences give this site. */
  readonly points: number
}

export type Offer = {
  readonly site: string
  readonly host: string
  readonly capacity: Size
  readonly held: Size
  /** The offered host's points from the VM's preferences. */
  readonly points: number
  readonly price?: MeanPrice | undefined
  /** The time for which the VM's move, or the download of its images, fills the link. */
  readonly seconds: number
}

export type Scored = {
  readonly score: number
  readonly parts: Record<'memory' | 'rules' | 'price' | 'cost', number>
}

/**
 * The number of sites that are asked for a host in the first round. Each costs a dial and three requests over a slow
 * link, while an operator waits.
 */
const SITES_AT_ONCE = 4
/** The planner prices bytes on a LAN. A slower link counts as the bytes that 1 Gbit/s carries in the same time. */
export const LAN_BYTES_PER_S = 125e6

/**
 * Returns the sites to ask, in rounds. A round is asked only if the earlier rounds have brought no offer. Metered sites
 * come last.
 */
export function shortlist(sites: readonly Candidate[], memoryMiB: number): Candidate[][] {
  const ordered = sites.toSorted(
    (a, b) =>
      Number(b.isOwn) - Number(a.isOwn) ||
      Number(b.freeMiB >= memoryMiB) - Number(a.freeMiB >= memoryMiB) ||
      b.points - a.points ||
      b.freeMiB - a.freeMiB ||
      compare(a.name, b.name),
  )
  return [false, true]
    .map((isMetered) => ordered.filter((site) => site.isMetered === isMetered))
    .flatMap((some) => [some.slice(0, SITES_AT_ONCE), some.slice(SITES_AT_ONCE, 4 * SITES_AT_ONCE)])
    .filter(({ length }) => length > 0)
}

/** Scores the sites' offers to host a VM and returns the best first. Offers with equal scores keep their order. */
export function ranked<O extends Offer>(offers: readonly O[]): (O & Scored)[] {
  const priced = (offer: Offer): number =>
    pricePoints(
      offer.price,
      offers.map(({ price }) => price),
    )
  const bySite = (value: (offer: Offer) => number): Map<string, number> =>
    new Map(offers.map((offer) => [offer.site, value(offer)]))
  const vm = {
    id: 'vm',
    name: '',
    // The VM needs no size here, because each site has checked that it fits.
    size: NO_SIZE,
    scores: bySite((offer) => offer.points + priced(offer)),
    moveBytesTo: bySite(({ seconds }) => seconds * LAN_BYTES_PER_S),
  }
  const hosts = offers.map(({ capacity, held, host: name, site: id }) => ({
    id,
    name,
    capacity,
    held,
    state: 'awake' as const,
  }))
  const verdicts = weigh({ hosts, vms: [vm] }, DEFAULT_POLICY, vm.id)
  return offers
    .flatMap((offer) => {
      const verdict = verdicts.find(({ host }) => host === offer.site)
      if (verdict === undefined || verdict.refusal !== undefined) return []
      const { cost, memory } = verdict.parts
      return [
        {
          ...offer,
          score: verdict.score,
          parts: { memory, rules: offer.points, price: priced(offer), cost },
        },
      ]
    })
    .toSorted((a, b) => b.score - a.score)
}
