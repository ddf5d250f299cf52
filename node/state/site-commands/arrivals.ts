/** Commands by which a VM that exists enters the site's log: from another site, or from its host's grant after a recovery. */
import { compareEpochs, epoch, nextHome } from '../../../protocols/epoch.ts'
import { MOVES_ACROSS_RECOVERIES, PAIRS, TRANSITIONS } from '../../../protocols/features.ts'
import { name, peerId, ulid, type VmId, vmId } from '../../../protocols/ids.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { origin } from '../../../protocols/points.ts'
import { boolean, optional, since } from '../../../protocols/shape.ts'
import { withVmRecord } from '../../../protocols/vm-record.ts'
import { noRoom } from '../capacity.ts'
import { siteRow } from '../commands.ts'
import { itself, VOTER } from '../proposers.ts'
import { overQuota } from '../quotas.ts'
import { generation, generationOf, isUnheard } from '../recovery.ts'
import { deletedUnder, reservationFields, type SiteState } from '../site.ts'
import { disks, specText as spec, wanted, withDisksOf } from '../vm-spec.ts'
import { full, nameTaken } from './checks.ts'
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
        noRoom(others, host, reservation) ??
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
    apply(state, { m, vm: id, renames = false, ...vm }) {
      if (state.reservations[id]?.m === m) delete state.reservations[id]
      const known = state.vms[id]?.epoch ?? deletedUnder(state, id)
      // Only a record with an older epoch is replaced. Such a record is from an earlier stay of the VM here, even if
      // this log has lost its departure.
      if (known !== undefined && compareEpochs(known, vm.epoch) >= 0) return ok(known)
      const invitation = state.invitations?.[id]
      if (invitation !== undefined) invitation.isUsed = true
      const free = renames ? freeName(state, id, vm.name) : vm.name
      state.vms[id] = { id, ...vm, name: free, kill: false, deleting: false }
      return ok(vm.epoch)
    },
  }),

  /**
   * Presents, after a recovery, a grant that a host holds and that this log may have lost (recovery.ts). The highest
   * epoch wins.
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
    }),
  )({
    by: itself('host'),
    uncommitted: 'applied',
    apply(state, { generation: presentedIn, vm: id, ...vm }, { level }) {
      const known = state.vms[id]
      if (presentedIn !== generationOf(state)) return ok(known?.epoch ?? vm.epoch)
      // A log that was never recovered has lost nothing, so its records win over any grant from a rival generation that
      // lost to it.
      const isComplete = generationOf(state) === 0 && level >= MOVES_ACROSS_RECOVERIES
      // A change of disks keeps the epoch, and the recovered log may have lost it. So the host's list of disks replaces the log's.
      const isOwn = known?.host === vm.host && compareEpochs(known.epoch, vm.epoch) === 0
      if (isOwn && level >= TRANSITIONS && isUnheard(state, vm.host)) known.spec = withDisksOf(vm, known)
      // A tombstone counts too: the grant may have been presented before the host deleted the VM, and be applied
      // afterwards.
      for (const held of [deletedUnder(state, id), known?.epoch])
        if (held !== undefined && (isComplete || compareEpochs(held, vm.epoch) >= 0)) return ok(held)
      const deleting = vm.deleting || known?.deleting === true
      state.vms[id] = { id, ...vm, name: freeName(state, id, vm.name), kill: false, deleting }
      return ok(vm.epoch)
    },
  }),
}

/**
 * Returns the VM's name, with the end of its id appended if the name is taken. A VM that already runs here cannot be
 * refused. No two VMs of a site share the last ten letters of their ULIDs.
 */
const freeName = (state: SiteState, vm: VmId, own: string): string =>
  nameTaken(state, vm, own) === undefined ? own : `${own.slice(0, 52)}-${vm.slice(-10).toLowerCase()}`
