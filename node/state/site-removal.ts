/**
 * Decides whether a site can be removed. It can if it has no peers, and no VM is known to be there. `force` gives up
 * VMs on hosts that were removed. Such a host keeps its disks and its permissions (grants) to run those VMs. If it
 * joins again, it brings its site back under the old id, so that its VMs have their home site again.
 */
import type { Failure } from '../../protocols/errors.ts'
import { TRANSITIONS } from '../../protocols/features.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { homeOf, type MeshState } from './mesh.ts'
import { isUnheard } from './recovery.ts'
import { reasonAt } from './released/refusals.ts'

/** The most names in each list of a refusal. The lists are bounded because the group stores the refusal. */
const NAMED_MAX = 32

/** Returns why the site cannot be removed, or undefined if it can. */
export function refusesSiteRemoval(state: MeshState, id: string, force = false): Failure | undefined {
  const site = state.sites[id]
  if (site === undefined) return { code: 'NOT_FOUND', what: 'site', name: id }
  const members = namesOf(Object.values(state.peers).filter((peer) => peer.site === id))
  const holders = namesOf(
    Object.values(state.removed ?? {}).filter((peer) => peer.site === id && peer.orphans > 0),
  )
  const vms = namesOf(
    Object.values(state.moves).filter(
      ({ from, state: at, to, vm }) =>
        (at === 'taken' && homeOf(state, vm).site === id) || (at === 'intended' && [from, to].includes(id)),
    ),
  )
  const isEmpty = members.length === 0 && (force || (holders.length === 0 && vms.length === 0))
  return isEmpty ? undefined : { code: 'SITE_IN_USE', site: site.name, members, holders, vms }
}

/**
 * Cancels the open moves from a removed site. No peer of that site is left to do so, and the destinations would keep
 * their reservations.
 */
export function cancelMovesFrom(state: MeshState, site: string): void {
  for (const move of Object.values(state.moves)) {
    // A move is not cancelled if its destination has not reported since a recovery of the log, because that host may
    // yet prove that it has taken over the VM.
    if (move.from !== site || move.state !== 'intended' || isUnheard(state, move.host)) continue
    Object.assign(move, { state: 'cancelled', why: reasonAt({ say: 'by-force' }, TRANSITIONS), spec: '' })
  }
}

const namesOf = (all: readonly { readonly name: string }[]): string[] =>
  all
    .map(({ name }) => name)
    .toSorted()
    .slice(0, NAMED_MAX)

/** Returns the site of a removed peer that still has VMs, if that site was removed too. */
export function removedSiteOf({ removed, sites }: MeshState, peer: PeerId): string | undefined {
  const known = removed?.[peer]
  return known !== undefined && known.orphans > 0 && sites[known.site] === undefined ? known.site : undefined
}
