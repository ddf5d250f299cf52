/**
 * Decides whether the records of the groups prove that a VM belongs to this host, after `peer replace`. The functions
 * are pure.
 *
 * Other hosts may act on an old record: they remember their promises, so they never start a VM that they have given up.
 * A replaced host may have forgotten promises. It needs proof that no later record gives the VM to another host:
 *
 *   the group was never recovered               its log has every later record: proof
 *   the epoch is of the current generation      the VM was given after the recovery, so the same holds: proof
 *   the epoch is of an earlier generation       the recovered log may lack a move that took the VM away: no proof until
 *                                               every other host has presented its grants (node/state/recovery.ts)
 */
import { compareEpochs, type Epoch, printEpoch } from '../../../protocols/epoch.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type MeshState, peersOfSite } from '../../state/mesh.ts'
import { generationOf, isUnknownHost, silentIn } from '../../state/recovery.ts'
import type { SiteState, SiteVm } from '../../state/site.ts'
import { nameOrId } from '../../state/peer-names.ts'

export type Records = {
  readonly self: PeerId
  readonly site: string
  readonly mesh: MeshState
  readonly state: SiteState
}

/**
 * Returns why the site's record of a VM does not match this host's grant, or undefined if they match or neither exists.
 */
export function recordMismatch(
  self: PeerId,
  record: Pick<SiteVm, 'host' | 'epoch' | 'move'> | undefined,
  granted: Epoch | undefined,
): string | undefined {
  if (record?.host !== self) return granted && 'the site has no record of it here'
  if (granted === undefined || compareEpochs(record.epoch, granted) !== 0)
    return `the site has it here under ${printEpoch(record.epoch)}`
  return record.move && `move ${record.move.m} is in progress`
}

/** Returns why the site's record does not prove that a VM belongs on this host, or undefined if it does prove that. */
export function whySiteUnproven({ self, site, mesh, state }: Records, epoch: Epoch): string | undefined {
  const generation = generationOf(state)
  if (generation === 0 || epoch[2] === generation) return undefined
  // The hosts that joined after the state from which the site's log was recovered. The recovery does not ask them for
  // their grants.
  const unasked = peersOfSite(mesh, site).filter((peer) => state.hosts[peer] === undefined)
  const silent = [...silentIn(state), ...unasked].find((peer) => peer !== self)
  return silent === undefined ? whyHomeUnproven({ self, mesh }, epoch) : describeSilent(mesh, silent, 'site')
}

/** Returns why the mesh's record does not prove that this site is a VM's home, or undefined if it does prove that. */
export function whyHomeUnproven(
  { self, mesh }: Pick<Records, 'self' | 'mesh'>,
  epoch: Epoch,
): string | undefined {
  const generation = generationOf(mesh)
  if (generation === 0 || epoch[0] === generation) return undefined
  const silent = silentIn(mesh).find((peer) => peer !== self)
  return silent === undefined ? undefined : describeSilent(mesh, silent, 'mesh')
}

function describeSilent(mesh: MeshState, peer: PeerId, group: 'site' | 'mesh'): string {
  const host = isUnknownHost(peer) ? 'a host that the recovered log does not know' : nameOrId(mesh, peer)
  return `${host} may hold the VM, and has not reported all its VMs since the ${group}'s group was recovered. If it certainly does not hold it: vm start --force`
}
