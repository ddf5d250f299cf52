/**
 * Commands about leases and synchronous copies (protocols/pairs.ts). A host's `pair-set` that turns off a VM's automatic takeover
 * competes with the standby's `pair-take`, which takes the VM over. The first of them in the log wins.
 */
import { nextPlacement } from '../../../protocols/epoch.ts'
import { PAIRS, SITE_FAILOVER } from '../../../protocols/features.ts'
import { peerId, vmId } from '../../../protocols/ids.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { ARMING, compareArmings, PAIR_TERMS, siteGeneration } from '../../../protocols/pairs.ts'
import { origin } from '../../../protocols/points.ts'
import { boolean, optional } from '../../../protocols/shape.ts'
import { SITE_LEASE } from '../../../protocols/site-leases.ts'
import { noRoom } from '../capacity.ts'
import { siteRow } from '../commands.ts'
import { isArmed, pairOf } from '../pair-status.ts'
import { HOST, itself } from '../access/proposers.ts'
import { generationOf } from '../recovery.ts'
import type { SiteVm } from '../site.ts'
import { disks } from '../vm-spec.ts'
import { beingDeleted, busy, hasEpoch, noVm, staleEpoch } from './checks.ts'
import { brokenAtHost } from '../ties.ts'
import { deviceTaken } from '../devices.ts'

export const PAIR_COMMANDS = {
  /**
   * Sets the state of a VM's pair of host and standby. Only arming automatic failover can be refused for lack of
   * capacity, because a guest may be waiting for any other change.
   */
  'pair-set': siteRow({ vm: vmId, ...PAIR_TERMS, generation: siteGeneration })({
    level: PAIRS,
    by: HOST,
    // A recovery of the site's log may drop this command, because the VM's host proposes the newest state of its
    // pairing with the standby again.
    uncommitted: 'dropped',
    apply(state, { vm: id, ...terms }, { level }) {
      const vm = state.vms[id]
      if (vm === undefined) return noVm(id)
      if (!hasEpoch(vm, terms.epoch)) return staleEpoch(vm, terms.epoch)
      if (terms.n <= (pairOf(vm)?.n ?? -1)) return ok(vm.epoch)
      if (terms.generation !== generationOf(state)) return staleTerms(vm, terms.n)
      const refused = terms.state === 'armed' ? noRoom(state, terms.standby ?? '', vm, level) : undefined
      if (refused !== undefined) return failed(refused)
      vm.pair = terms
      return ok(vm.epoch)
    },
  }),

  /**
   * The standby takes over the VM, which continues from its synchronous copy, and the earlier host becomes the standby.
   * `n` is the number of the `pair-set` whose lease has ended. `disks` and `origin` come from the recovery point from
   * which the copy was made. `force` means that an operator has decided, which is unsafe.
   */
  'pair-take': siteRow({ vm: vmId, ...ARMING, host: peerId, disks, origin, force: optional(boolean) })({
    level: PAIRS,
    by: itself('host'),
    uncommitted: 'dropped',
    apply(state, { force = false, host, ...command }, { level }) {
      const vm = state.vms[command.vm]
      if (vm === undefined) return noVm(command.vm)
      if (vm.origin?.id === command.origin.id) return ok(vm.epoch)
      if (vm.deleting) return beingDeleted(vm, 'taken over')
      if (!hasEpoch(vm, command.epoch)) return staleEpoch(vm, command.epoch)
      const isDue = isArmed(state, vm) && vm.pair?.n === command.n && vm.pair.standby === host
      if (!isDue && !force) return staleTerms(vm, command.n)
      if (vm.move !== undefined && state.hosts[vm.move.host] === undefined) return busy(vm)
      const { [vm.id]: _, ...vms } = state.vms
      const refused =
        (isDue ? deviceTaken(state, host, vm) : noRoom({ ...state, vms }, host, vm, level)) ??
        brokenAtHost(state, host, vm, 'failover', level)
      if (refused !== undefined) return failed(refused)
      if (vm.move !== undefined) vm.ended = { m: vm.move.m, how: 'cancelled', why: '', unsafe: true }
      delete vm.move
      delete vm.releasing
      const epoch = nextPlacement(vm.epoch, generationOf(state))
      const reserves = vm.pair?.reserves ?? false
      vm.pair = { epoch, n: 0, state: 'behind', standby: vm.host, reserves, generation: generationOf(state) }
      Object.assign(vm, { host, epoch, origin: command.origin, disks: command.disks })
      return ok(epoch)
    },
  }),

  /**
   * Sets the terms of the lease under which another site may take the VM over (protocols/site-leases.ts). Terms with a
   * number that the log has reached, or from before a recovery of the log, have no effect.
   */
  'lease-set': siteRow({ vm: vmId, ...SITE_LEASE })({
    level: SITE_FAILOVER,
    by: HOST,
    uncommitted: 'dropped',
    apply(state, { vm: id, ...terms }) {
      const vm = state.vms[id]
      if (vm === undefined) return noVm(id)
      if (!hasEpoch(vm, terms.epoch)) return staleEpoch(vm, terms.epoch)
      const isLate = vm.lease !== undefined && compareArmings(terms, vm.lease) <= 0
      if (!isLate && terms.siteGeneration === generationOf(state)) vm.lease = terms
      return ok(vm.epoch)
    },
  }),
}

const staleTerms = (vm: SiteVm, n: number): Outcome<never> =>
  failed({ code: 'STALE', what: `the pair of ${vm.name}`, expected: `${n}`, found: `${pairOf(vm)?.n ?? 0}` })
