/** Commands that undo the deletion of a VM (../deletions.ts), or make it final. */
import { epoch, nextPlacement } from '../../../protocols/epoch.ts'
import { PROTECTED_SITES } from '../../../protocols/features.ts'
import { peerId, vmId } from '../../../protocols/ids.ts'
import { issuedAddresses } from '../../../protocols/networks.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { optional } from '../../../protocols/shape.ts'
import { itself, OPERATOR } from '../access/proposers.ts'
import { overQuota } from '../access/quotas.ts'
import { noRoom } from '../capacity.ts'
import { siteRow } from '../commands.ts'
import { bury, deletedVm, forgetDeletion, isUnheardOf, listDeleted, purge, undeleted } from '../deletions.ts'
import { generationOf } from '../recovery.ts'
import { deletedVmShape, type SiteVm } from '../site.ts'
import { brokenAtHost } from '../ties.ts'
import { changeRecord } from '../vm-changes.ts'
import { full, hasEpoch, nameTaken } from './checks.ts'

const notDeleted = (name: string) => failed({ code: 'NOT_FOUND', what: 'deleted vm', name })

export const DELETIONS = {
  /**
   * Brings a deleted VM back, stopped and under a new epoch. Its host proposes this, because only that host knows
   * whether it still has the disks. `epoch` names the deletion, and `addresses` replace those that it has freed.
   */
  'vm-undelete': siteRow({ vm: vmId, epoch, host: peerId, addresses: optional(issuedAddresses) })({
    level: PROTECTED_SITES,
    by: itself('host'),
    // If the entry was committed, the host presents its grant to the recovered log.
    uncommitted: 'dropped',
    apply(state, { addresses, host, vm: id, ...command }, at) {
      const deleted = deletedVm(state, id)
      if (deleted?.host !== host || !hasEpoch(deleted, command.epoch)) return notDeleted(id)
      const { atMs: _, ...record } = deleted
      const { spec } = undeleted(state, deleted)
      const next = { ...record, spec }
      const refused =
        nameTaken(state, id, next.name) ??
        full(state) ??
        overQuota(state, next, at.level) ??
        noRoom(state, host, next, at.level) ??
        brokenAtHost(state, host, next, 'joins', at.level)
      if (refused !== undefined) return failed(refused)
      forgetDeletion(state, id)
      const vm: SiteVm = { ...record, kill: false, deleting: true }
      vm.epoch = nextPlacement(vm.epoch, generationOf(state))
      state.vms[id] = vm
      // The version counts the end of `deleting`, so that a recovered log does not delete the VM again (merge-record.ts).
      changeRecord(state, vm, { addresses, deleting: false, spec }, at)
      return ok(vm.epoch)
    },
  }),

  /** Lists a deleted VM again that a recovered log has lost altogether. Its host still has the disks. */
  'present-deletion': siteRow({ host: peerId, deleted: deletedVmShape })({
    level: PROTECTED_SITES,
    by: itself('host'),
    uncommitted: 'dropped',
    apply(state, { deleted, host }) {
      if (!isUnheardOf(state, deleted.id)) return ok(undefined)
      bury(state, { vm: deleted.id, epoch: deleted.epoch })
      listDeleted(state, { ...deleted, host })
      return ok(undefined)
    },
  }),

  /** Makes the deletion under this epoch final: an operator asks for it, its time is over, or its host needs the room. */
  'vm-purge': siteRow({ vm: vmId, epoch })({
    level: PROTECTED_SITES,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply(state, command) {
      const deleted = deletedVm(state, command.vm)
      if (deleted === undefined || !hasEpoch(deleted, command.epoch)) return notDeleted(command.vm)
      purge(state, deleted)
      return ok(undefined)
    },
  }),
}
