/** Commands by which a VM that exists enters the site's log: from another site, or from its host's grant after a recovery. */
import { compareEpochs, compareHomes, epoch, nextHome } from '../../../protocols/epoch.ts'
import { MOVES_ACROSS_RECOVERIES, OWNED_FACTS, PAIRS, PROTECTED_SITES } from '../../../protocols/features.ts'
import { name, peerId, ulid, type VmId, vmId } from '../../../protocols/ids.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { origin } from '../../../protocols/points.ts'
import { partsAhead, recordVersion } from '../../../protocols/record-version.ts'
import { boolean, optional, since } from '../../../protocols/shape.ts'
import { VM_RECORD, withVmRecord } from '../../../protocols/vm-record.ts'
import { noRoom } from '../capacity.ts'
import { type At, siteRow } from '../commands.ts'
import type { WholeRecord } from '../merge-record.ts'
import { itself, VOTER } from '../access/proposers.ts'
import { overQuota } from '../access/quotas.ts'
import { generation, generationOf } from '../recovery.ts'
import { takesDisksFrom, withDisksOf } from '../released/unversioned-records.ts'
import { fleetAt, type Membership, membership, membershipIn, withMember } from '../fleets/site-fleets.ts'
import { forgetDeletion } from '../deletions.ts'
import { agreedMs, deletedUnder, reservationFields, type SiteState, type SiteVm } from '../site.ts'
import { changeRecord } from '../vm-changes.ts'
import { disks, specText as spec, wanted } from '../vm-spec.ts'
import { full, hasEpoch, nameTaken, stale } from './checks.ts'
import { brokenAtHost } from '../ties.ts'
import { whyNotBrought } from '../volumes.ts'

export const ARRIVALS = {
  /**
   * Reserves a name and capacity for a VM that moves to this site. A newer move of the VM replaces the reservation of
   * an older move.
   */
  reserve: siteRow(reservationFields)({
    // Besides voters, the destination host may propose it, to renew its reservation.
    by: { role: 'voter', allows: ({ host }, { from, isVoter }) => isVoter || host === from },
    uncommitted: 'applied',
    apply(state, reservation, { level }) {
      const { m, vm, host } = reservation
      const { [vm]: known, ...reservations } = state.reservations
      if (known?.m === m && known.host === host && known.lapsed !== true) return ok(nextHome(known.epoch))
      const others = { ...state, reservations }
      const refused =
        nameTaken(others, vm, reservation.name) ??
        full(others) ??
        whyNotBrought(state, vm, reservation) ??
        overQuota(state, { ...reservation, id: vm }, level) ??
        noRoom(others, host, reservation, level) ??
        brokenAtHost(others, host, { ...reservation, id: vm }, 'joins', level)
      if (refused !== undefined) return failed(refused)
      state.reservations[vm] = reservation
      return ok(nextHome(reservation.epoch))
    },
  }),

  /** Deletes a reservation. With `keepsName` it frees only the capacity, because the VM may still arrive. */
  unreserve: siteRow({ m: ulid, vm: vmId, keepsName: since(MOVES_ACROSS_RECOVERIES, optional(boolean)) })({
    by: VOTER,
    uncommitted: 'dropped',
    apply({ reservations }, { m, vm, keepsName = false }) {
      const reservation = reservations[vm]
      if (reservation?.m !== m) return ok(undefined)
      if (keepsName) reservation.lapsed = true
      else delete reservations[vm]
      return ok(undefined)
    },
  }),

  /**
   * Adds a VM after the mesh's log has named a host of this site as its new host. Its capacity was reserved before, and
   * is not checked.
   */
  'vm-adopt': siteRow(
    withVmRecord({
      m: ulid,
      vm: vmId,
      name,
      spec,
      disks,
      host: peerId,
      epoch,
      wanted,
      /** Whether to rename the VM if its name is taken, which can happen after a recovery. */
      renames: since(MOVES_ACROSS_RECOVERIES, optional(boolean)),
      /** The origin of the disks of a VM that comes from a lost site. */
      origin: since(PAIRS, optional(origin)),
    }),
  )({
    by: itself('host'),
    uncommitted: 'applied',
    apply(state, { m, vm: id, renames = false, ...vm }, { level }) {
      if (state.reservations[id]?.m === m) delete state.reservations[id]
      const known = state.vms[id]?.epoch ?? deletedUnder(state, id)
      // Only a record with an older epoch is replaced. Such a record is from an earlier stay of the VM here, even if
      // this log has lost its departure.
      if (known !== undefined && compareEpochs(known, vm.epoch) >= 0) return ok(known)
      const invitation = state.invitations?.[id]
      if (invitation !== undefined) invitation.isUsed = true
      const free = renames ? freeName(state, id, vm.name) : vm.name
      if (level >= PROTECTED_SITES) forgetDeletion(state, id)
      state.vms[id] = { id, ...vm, name: free, kill: false, deleting: false }
      return ok(vm.epoch)
    },
  }),

  /**
   * Presents a host's grant that this log may have lost in a recovery (recovery.ts). The highest epoch wins. A record
   * with a `version` was merged with the log's record by its host (merge-record.ts), and also replaces a record of the
   * same epoch.
   */
  'present-grant': siteRow(
    withVmRecord({
      generation,
      vm: vmId,
      name,
      spec,
      disks,
      host: peerId,
      epoch,
      wanted,
      deleting: boolean,
      version: since(OWNED_FACTS, optional(recordVersion)),
      askedMs: since(OWNED_FACTS, optional(agreedMs)),
      membership: since(OWNED_FACTS, optional(membership)),
    }),
  )({
    by: itself('host'),
    uncommitted: 'applied',
    apply(state, { generation: presentedIn, vm: id, ...vm }, at) {
      const known = state.vms[id]
      if (presentedIn !== generationOf(state)) return ok(known?.epoch ?? vm.epoch)
      // A log that was never recovered has lost nothing, so its records win over any grant from a competing recovery
      // that lost to it.
      const isComplete = generationOf(state) === 0 && at.level >= MOVES_ACROSS_RECOVERIES
      const isOwn = known?.host === vm.host && compareEpochs(known.epoch, vm.epoch) === 0
      if (vm.version !== undefined) {
        if (known !== undefined && isMergedWithOlder(vm, known)) return stale(known.name)
        if (isOwn) storeMerged(state, id, vm, at)
      } else if (isOwn && takesDisksFrom(state, at.level, vm.host))
        changeRecord(state, known, { spec: withDisksOf(vm, known) }, at)
      // The VM's tombstone counts too: the host may have proposed its grant before it deleted the VM, and that entry
      // may be applied after the deletion.
      for (const held of [deletedUnder(state, id), known?.epoch])
        if (held !== undefined && (isComplete || compareEpochs(held, vm.epoch) >= 0)) return ok(held)
      storeMerged(state, id, vm, at)
      return ok(vm.epoch)
    },
  }),
}

/**
 * Whether the log's record of the VM has changed since the host merged it with its own record. The host then has to
 * merge again.
 */
const isMergedWithOlder = (vm: WholeRecord, known: SiteVm): boolean =>
  compareHomes(known.epoch, vm.epoch) === 0 &&
  compareEpochs(known.epoch, vm.epoch) <= 0 &&
  partsAhead(known.version, vm.version).size > 0

/**
 * Stores the record of a VM that a host has reported to the site's log. The VM's move or its pairing with a standby
 * lasts only if the VM's epoch stays the same.
 */
export function storeMerged(
  state: SiteState,
  id: VmId,
  presented: WholeRecord & Pick<SiteVm, 'disks' | 'host'>,
  at: At,
): void {
  const known = state.vms[id]
  const { membership: place, ...held } = presented
  const isUndeleted = at.level >= PROTECTED_SITES && partsAhead(held.version, known?.version).has('deleting')
  const vm = {
    ...held,
    name: freeName(state, id, held.name),
    deleting: held.deleting || (known?.deleting === true && !isUndeleted),
  }
  if (at.level >= PROTECTED_SITES) forgetDeletion(state, id)
  if (known !== undefined && hasEpoch(known, vm.epoch)) {
    const cleared = Object.fromEntries(Object.keys(VM_RECORD).map((key) => [key, undefined]))
    changeRecord(state, known, { ...cleared, ...vm, version: vm.version }, at)
  } else state.vms[id] = { id, ...vm, kill: false }
  const before = membershipIn(state, id)
  if (place?.member.vm === id) storeMembership(state, place)
  else if (before && vm.version)
    storeMembership(state, { ...before, member: { ...before.member, phase: 'released' } })
}

function storeMembership(state: SiteState, place: Membership): void {
  // The VM stays outside of a fleet that the log has lost, or that has given its place to another VM.
  const fleet = fleetAt(state, place.fleet)
  const other = fleet.members.find(
    ({ index, vm: its }) => index === place.member.index && its !== place.member.vm,
  )
  if (other !== undefined && state.vms[other.vm] !== undefined) return
  fleet.members = withMember(fleet, place.member)
  fleet.version++
}

/**
 * Returns the VM's name, with the end of its id appended if the name is taken. A VM that already runs here cannot be
 * refused. No two VMs of a site share the last ten letters of their ULIDs.
 */
const freeName = (state: SiteState, vm: VmId, own: string): string =>
  nameTaken(state, vm, own) === undefined ? own : `${own.slice(0, 52)}-${vm.slice(-10).toLowerCase()}`
