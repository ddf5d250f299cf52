/**
 * Repairs a state that has lost its newest entries (node/cluster/raft/open-log.ts) from this host's own records. That
 * is safe only when no other peer can have acted on the lost entries. A peer is recorded under `peer/` before any entry
 * that follows its admission, so when no other peer is recorded, none was ever granted or told anything.
 *
 * In a site's state the grants win: this host has the VMs that it holds grants for, with the epoch, wanted state and
 * disks of the grant. So no created VM is lost, and no stopped VM starts. A VM that was given up stays away, because
 * its promise has a record of its own, which is checked before every start. Data that was only in lost entries (a
 * host's new capacity, an image's name) is proposed again or gone.
 */
import { compareEpochs } from '../../../protocols/epoch.ts'
import { TRANSITIONS } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { recordOf } from '../../../protocols/vm-record.ts'
import { grantsIn, knownPeersIn } from '../../../storage/records.ts'
import type { Store } from '../../../storage/store.ts'
import { voidTrials } from '../../state/fleet-vms.ts'
import { recovered } from '../../state/recovery.ts'
import { type MeshState, revokeOpenTokens } from '../../state/mesh.ts'
import type { SiteState, SiteVm } from '../../state/site.ts'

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
  for (const held of grantsIn(store)) {
    const { vm: id, epoch, disks, deleting } = held
    const known = state.vms[id]
    // A grant is void if the log has a newer epoch or a tombstone: the VM has another host, or is deleted.
    if (known !== undefined && compareEpochs(known.epoch, epoch) > 0) continue
    const gone = state.tombstones?.find((each) => each.vm === id)
    if (gone !== undefined && compareEpochs(gone.epoch, epoch) >= 0) continue
    const vm: SiteVm = { kill: false, ...known, ...recordOf(held), id, host: peer, epoch, disks, deleting }
    // A move under an older epoch is over. The outcome of a move under this epoch is recorded in the move's own logs.
    if (known !== undefined && compareEpochs(known.epoch, epoch) < 0) delete vm.move
    state.vms[id] = vm
  }
  if (level >= TRANSITIONS) voidTrials(state)
  // Recording the recovery makes new epochs higher than any epoch in a lost entry.
  state.recovery = recovered(generation, [peer], state.recovery)
  return state
}
