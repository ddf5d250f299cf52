/**
 * Chooses the host of a site that takes a VM: of the hosts that pass every filter (filters.ts), the one with the
 * smallest share of memory committed, then the lowest id.
 *
 * Invariant (test/node/placement): the chosen host stays within its capacity.
 */
import type { PeerId } from '../../protocols/ids.ts'
import type { Words } from '../../protocols/phrases.ts'
import { CAPACITY } from '../state/capacity.ts'
import { FILTERS, type Host, type PlaceRequest } from './filters.ts'
import { compare, firstDefined } from '../base/collections.ts'

type Reason = { readonly host: string; readonly why: Words }

/** `considered` and `reasons` list every host once, in the order of their ids. */
export type Placement =
  | { readonly ok: true; readonly host: PeerId; readonly considered: Reason[] }
  | { readonly ok: false; readonly reasons: Reason[] }

export function place(request: PlaceRequest, hosts: readonly Host[]): Placement {
  const checked = hosts
    .toSorted((a, b) => compare(a.id, b.id))
    .map((host) => ({ host, refusal: firstDefined(FILTERS, ({ refuse }) => refuse(host, request)) }))
  const [best] = checked
    .filter(({ refusal }) => refusal === undefined)
    .map(({ host }) => host)
    .sort((a, b) => committedShare(a) - committedShare(b))
  const reasons = checked.map(({ host, refusal }) => ({
    host: host.name,
    why: refusal ?? describeShare(host, host === best),
  }))
  return best === undefined ? { ok: false, reasons } : { ok: true, host: best.id, considered: reasons }
}

/** Why a VM cannot stay on its host with a changed spec. The log checks the capacity, in its order with the other checks. */
export const whyNotStay = (request: PlaceRequest, host: Host): Words | undefined =>
  firstDefined(FILTERS, ({ name, refuse }) => (name in CAPACITY ? undefined : refuse(host, request)))

function describeShare(host: Host, isChosen: boolean): string {
  const share = `${Math.round(committedShare(host) * 100)} % of its memory is committed`
  return isChosen ? `chosen: ${share}` : share
}

const committedShare = ({ capacity, committed }: Host): number =>
  committed.memoryMiB / Math.max(1, capacity.memoryMiB)
