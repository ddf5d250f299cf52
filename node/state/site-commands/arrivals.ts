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
  /** Keeps a name and room for a VM that moves to this site. A newer move of the VM replaces the reservation of an older one. */
  reserve: siteRow(reservationFields)({
    // A destination renews its reservation.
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

  /** `keepsName`: frees only the room, because the VM may still arrive. */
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

  /** The mesh's log has named a host of this site as the VM's new host; its room was reserved before. */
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
      /** The VM gets a new name if its own is taken, which can happen after a recovery. */
      renames: since(MOVES_ACROSS_RECOVERIES, optional(boolean)),
      /** Of a VM that comes from a lost site. */
      origin: since(PAIRS, optional(origin)),
    }),
  )({
    by: itself('host'),
    uncommitted: 'applied',
    apply(state, { m, vm: id, renames = false, ...vm }) {
      if (state.reservations[id]?.m === m) delete state.reservations[id]
      const known = state.vms[id]?.epoch ?? deletedUnder(state, id)
      // An older epoch is from an earlier stay of the VM here, even when this log has lost its departure.
      if (known !== undefined && compareEpochs(known, vm.epoch) >= 0) return ok(known)
      const invitation = state.invitations?.[id]
      if (invitation !== undefined) invitation.isUsed = true
      const free = renames ? freeName(state, id, vm.name) : vm.name
      state.vms[id] = { id, ...vm, name: free, kill: false, deleting: false }
      return ok(vm.epoch)
    },
  }),

  /** After a recovery: a grant that a host holds and this log may have lost (recovery.ts). The highest epoch wins. */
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
      // A log that was never recovered has lost nothing, whatever another generation gave before it gave way.
      const isComplete = generationOf(state) === 0 && level >= MOVES_ACROSS_RECOVERIES
      // A change of disks keeps the epoch, and the recovered log may have lost it. So the host's list of disks replaces the log's.
      const isOwn = known?.host === vm.host && compareEpochs(known.epoch, vm.epoch) === 0
      if (isOwn && level >= TRANSITIONS && isUnheard(state, vm.host)) known.spec = withDisksOf(vm, known)
      // With a tombstone: the grant was presented before the host deleted the VM, and applied after.
      for (const held of [deletedUnder(state, id), known?.epoch])
        if (held !== undefined && (isComplete || compareEpochs(held, vm.epoch) >= 0)) return ok(held)
      const deleting = vm.deleting || known?.deleting === true
      state.vms[id] = { id, ...vm, name: freeName(state, id, vm.name), kill: false, deleting }
      return ok(vm.epoch)
    },
  }),
}

/** A VM that runs here already needs no room, but its name may be taken. No two VMs of a site share ten letters of their ULIDs. */
const freeName = (state: SiteState, vm: VmId, own: string): string =>
  nameTaken(state, vm, own) === undefined ? own : `${own.slice(0, 52)}-${vm.slice(-10).toLowerCase()}`
