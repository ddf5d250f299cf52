/**
 * Repairs a state that has lost its newest entries (node/cluster/raft/open-log.ts) from this host's own records. That
 * is safe only when no other peer can have acted on the lost entries. A peer is recorded under `peer/` before any entry
 * that follows its admission, so when no other peer is recorded, none was ever granted or told anything.
 *
 * In a site's state this host has the VMs that it holds grants for, and each record is merged with its grant
 * (merge-record.ts). So no created VM is lost, and no stopped VM starts. A VM that was given up stays away, because
 * its promise has a record of its own, which is checked before every start. Data that was only in lost entries (a
 * host's new capacity, an image's name) is proposed again or gone.
 */
import { compareEpochs } from '../../../protocols/epoch.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { grantsIn, knownPeersIn } from '../../../storage/records.ts'
import type { Store } from '../../../storage/store.ts'
import { mergeGrant } from '../../state/merge-record.ts'
import { voidTrials } from '../../state/released/unversioned-records.ts'
import { recovered } from '../../state/recovery.ts'
import { type MeshState, revokeOpenTokens } from '../../state/mesh.ts'
import { storeMerged } from '../../state/site-commands/arrivals.ts'
import { deletedUnder, type SiteState } from '../../state/site.ts'

type Recovered = Pick<Store, 'recovered'>

const othersKnown = (store: Recovered, self: PeerId): PeerId[] =>
  knownPeersIn(store).flatMap(({ id }) => (id === self ? [] : [id]))

export function mendMesh(
  store: Recovered,
  self: PeerId,
  state: MeshState,
  generation: number,
): MeshState | undefined {
  if (othersKnown(store, self).length > 0) return undefined
  revokeOpenTokens(state)
  state.recovery = recovered(generation, [self], state.recovery)
  return state
}

/**
 * The host whose state is repaired. `mesh` is its newest mesh state, if it has one, which gives the sites of the
 * recorded peers.
 */
type Host = { readonly peer: PeerId; readonly site: string; readonly mesh: MeshState | undefined }

export function mendSite(
  store: Recovered,
  { peer, site, mesh }: Host,
  state: SiteState,
  generation: number,
  level: number,
): SiteState | undefined {
  const elsewhere = (id: PeerId): boolean => (mesh?.peers[id]?.site ?? site) !== site
  if (!othersKnown(store, peer).every(elsewhere)) return undefined
  for (const grant of grantsIn(store)) {
    // A grant is void if the log has a newer epoch or a tombstone: the VM has another host, or is deleted.
    const merged = mergeGrant(state, grant)
    const deleted = deletedUnder(state, grant.vm)
    if (compareEpochs(merged.epoch, grant.epoch) > 0) continue
    if (deleted !== undefined && compareEpochs(deleted, grant.epoch) >= 0) continue
    storeMerged(state, grant.vm, { ...merged, host: peer, disks: grant.disks }, { level, nowMs: 0 })
  }
  voidTrials(state, level)
  // Recording the recovery makes new epochs higher than any epoch in a lost entry.
  state.recovery = recovered(generation, [peer], state.recovery)
  return state
}
