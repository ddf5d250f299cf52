/**
 * Chooses between sites. Digests may be minutes old, so they only decide which sites are asked. Each of those offers one host, and the
 * planner weighs the offered hosts as if they were one site. The chosen site's log has the last word.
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
  /** The VM's data would cross a line that is paid by the byte. */
  readonly isMetered: boolean
  /** By its digest. */
  readonly freeMiB: number
  /** Of the VM's preferences for sites. */
  readonly points: number
}

export type Offer = {
  readonly site: string
  readonly host: string
  readonly capacity: Size
  readonly held: Size
  /** Of the VM's preferences. */
  readonly points: number
  readonly price?: MeanPrice | undefined
  /** The time for which a move, or the download of its images, fills the link. */
  readonly seconds: number
}

export type Scored = {
  readonly score: number
  readonly parts: Record<'memory' | 'rules' | 'price' | 'cost', number>
}

/** Each costs a dial and three requests over a slow link, and an operator waits. */
const SITES_AT_ONCE = 4
/** The planner prices bytes on a LAN. A slower link counts as the bytes that 1 Gbit/s carries in the same time. */
export const LAN_BYTES_PER_S = 125e6
/** Of a link between sites whose speed was not measured: 20 Mbit/s. */
export const WAN_BYTES_PER_S = 2.5e6

/** The sites to ask, in rounds. A round is asked only if those before it have brought no offer, so metered sites come last. */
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

/** The best first; of equals the earlier one. */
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
    // Each site has checked that it fits.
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
