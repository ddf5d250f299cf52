/** Commands about recovery points. The points themselves are in no log (protocols/points.ts). */
import { epoch, nextPlacement } from '../../../protocols/epoch.ts'
import { POINTS } from '../../../protocols/features.ts'
import { peerId, vmId } from '../../../protocols/ids.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { origin } from '../../../protocols/points.ts'
import { optional } from '../../../protocols/shape.ts'
import { noRoom } from '../capacity.ts'
import { basis, whyOutdated } from '../basis.ts'
import { siteRow } from '../commands.ts'
import { itself, OPERATOR } from '../access/proposers.ts'
import { overQuota } from '../access/quotas.ts'
import { generationOf } from '../recovery.ts'
import { changeRecord } from '../vm-changes.ts'
import { disks, protectionText, specText as spec } from '../vm-spec.ts'
import { beingDeleted, busy, hasEpoch, noVm, staleEpoch } from './checks.ts'
import { brokenAtHost } from '../ties.ts'
import { loseVolumes, whyNotKept } from '../volumes.ts'

export const POINT_COMMANDS = {
  /**
   * Reverts a VM to a recovery point on its present host. The new epoch ends its guest, and the new `origin`, which
   * names the point, makes its disks stale.
   */
  'vm-restore': siteRow({ vm: vmId, epoch, spec, disks, origin })({
    level: POINTS,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply(state, command, at) {
      const { [command.vm]: vm, ...vms } = state.vms
      if (vm === undefined) return noVm(command.vm)
      if (vm.origin?.id === command.origin.id) return ok(vm.epoch)
      if (vm.deleting) return beingDeleted(vm, 'restored')
      if (vm.move !== undefined) return busy(vm)
      if (!hasEpoch(vm, command.epoch)) return staleEpoch(vm, command.epoch)
      const refused =
        whyNotKept(vm, command) ??
        overQuota(state, { ...vm, ...command }, at.level) ??
        noRoom({ ...state, vms }, vm.host, { ...command, name: vm.name }, at.level)
      if (refused !== undefined) return failed(refused)
      vm.origin = { ...command.origin, replaced: { epoch: vm.epoch, spec: vm.spec } }
      vm.epoch = nextPlacement(vm.epoch, generationOf(state))
      vm.disks = command.disks
      changeRecord(state, vm, { spec: command.spec, renewal: undefined }, at)
      return ok(vm.epoch)
    },
  }),

  /**
   * Takes a VM from its host by force, on an operator's order. This is unsafe, because that host may still run the VM.
   * When the host returns, the higher epoch ends its guest, and its disks stay as a kept copy. A move inside the site
   * is cancelled. During a move to another site the command is refused, because that move may already be taken.
   */
  'vm-failover': siteRow({ vm: vmId, epoch, host: peerId, spec, disks, origin })({
    level: POINTS,
    by: itself('host'),
    uncommitted: 'dropped',
    apply(state, command, at) {
      const { [command.vm]: vm, ...vms } = state.vms
      if (vm === undefined) return noVm(command.vm)
      if (vm.origin?.id === command.origin.id) return ok(vm.epoch)
      if (vm.deleting) return beingDeleted(vm, 'taken over')
      if (vm.move !== undefined && state.hosts[vm.move.host] === undefined) return busy(vm)
      if (!hasEpoch(vm, command.epoch)) return staleEpoch(vm, command.epoch)
      const refused =
        noRoom({ ...state, vms }, command.host, { ...command, name: vm.name }, at.level) ??
        brokenAtHost(state, command.host, vm, 'failover', at.level)
      if (refused !== undefined) return failed(refused)
      if (vm.move !== undefined) vm.ended = { m: vm.move.m, how: 'cancelled', why: '', unsafe: true }
      delete vm.move
      loseVolumes(state, vm, command)
      vm.host = command.host
      delete vm.releasing
      vm.epoch = nextPlacement(vm.epoch, generationOf(state))
      vm.origin = command.origin
      vm.disks = command.disks
      changeRecord(state, vm, { spec: command.spec, renewal: undefined }, at)
      return ok(vm.epoch)
    },
  }),

  /** Sets the site's protection rule, which applies to VMs whose spec has no rule. */
  'site-protect': siteRow({ protect: optional(protectionText), basis })({
    level: POINTS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { basis: read, protect }) {
      const outdated = whyOutdated('protect', read, state.protect)
      if (outdated !== undefined) return failed(outdated)
      if (protect === undefined) delete state.protect
      else state.protect = protect
      return ok(undefined)
    },
  }),
}
