/** Commands that create, change and delete a VM of the site. */
import { epoch, type Epoch, firstEpoch, nextPlacement } from '../../../protocols/epoch.ts'
import {
  CHANGED_SPECS,
  FLEETS,
  FORCED_DELETIONS,
  MOVES_ACROSS_RECOVERIES,
  OWNED_FACTS,
  PAIRS,
  POINTS,
  PROTECTED_SITES,
  RENAMED_DEPENDENCIES,
  STOPS_WHILE_CANCELLING,
  TRANSITIONS,
  USER_DATA,
  RUNTIMES,
  SAFE_DEFAULTS,
  LAST_COPIES,
} from '../../../protocols/features.ts'
import { name, peerId, ulid, vmId } from '../../../protocols/ids.ts'
import { HOST_DEVICES_MAX } from '../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { boolean, optional, record, since, list } from '../../../protocols/shape.ts'
import { withVmRecord } from '../../../protocols/vm-record.ts'
import { withheldText } from '../../vm/user-data/withheld-user-data.ts'
import { noRoom } from '../capacity.ts'
import { basis, whyOutdated } from '../basis.ts'
import { siteRow } from '../commands.ts'
import { bury, isLocked, keepDeleted } from '../deletions.ts'
import { missingDependency, renamedInDependents } from '../dependencies.ts'
import { HOST, OPERATOR, VOTER } from '../access/proposers.ts'
import { generationOf } from '../recovery.ts'
import { fleetOfVm } from '../fleets/site-fleets.ts'
import { agreedMs, deletedUnder, type SiteState, type SiteVm } from '../site.ts'
import { changeRecord } from '../vm-changes.ts'
import { disks, specText as spec, wanted } from '../vm-spec.ts'
import { beingDeleted, busy, full, hasEpoch, nameTaken, noVm, staleEpoch } from './checks.ts'
import { origin } from '../../../protocols/points.ts'
import { brokenAtHost } from '../ties.ts'
import { release } from '../networks.ts'
import { overQuota } from '../access/quotas.ts'
import { loseVolumes, whyNotHeld } from '../volumes.ts'
import { keepDevices, setReleasing } from '../devices.ts'
import { leaveVolumesToStandby } from '../inventory.ts'

export const VMS = {
  /**
   * Creates a VM. The proposer has chosen the host, so of the placement rules only the host's capacity and the VM's
   * `apart` and `together` rules are checked here.
   */
  'vm-create': siteRow(
    withVmRecord({
      vm: vmId,
      name,
      spec,
      disks,
      host: peerId,
      wanted,
      origin: since(POINTS, optional(origin)),
      /** Whether the VM replaces a VM whose host is lost. No quota refuses such a fork. */
      isFork: since(FLEETS, optional(boolean)),
    }),
  )({
    by: VOTER,
    uncommitted: 'applied',
    apply(state, { vm: id, isFork = false, ...vm }, { level }) {
      if (state.vms[id] !== undefined) return ok(state.vms[id].epoch)
      const missing = level >= RENAMED_DEPENDENCIES ? missingDependency(state, vm) : undefined
      if (missing !== undefined) return noVm(missing)
      if (deletedUnder(state, id) !== undefined)
        return failed({
          code: 'STALE',
          what: { say: 'id-of', name: vm.name },
          expected: { say: 'new-one' },
          found: { say: 'deleted-one' },
        })
      const refused =
        nameTaken(state, id, vm.name) ??
        full(state) ??
        (vm.origin ? undefined : whyNotHeld(state, id, vm)) ??
        (isFork ? undefined : overQuota(state, { id, ...vm }, level)) ??
        noRoom(state, vm.host, vm, level) ??
        brokenAtHost(state, vm.host, { id, ...vm }, 'joins', level)
      if (refused !== undefined) return failed(refused)
      const first = firstEpoch(generationOf(state))
      state.vms[id] = { id, ...vm, kill: false, epoch: first, deleting: false }
      return ok(first)
    },
  }),

  /**
   * Sets a VM's desired power state. The latest request wins, whichever site the VM belonged to when the request was
   * made.
   */
  'vm-want': siteRow({
    vm: vmId,
    wanted,
    kill: boolean,
    /**
     * A move that does not block this command, because its source is cancelling it or holding it back for the command.
     * If the destination has already committed that move, the VM has left with the old power state.
     */
    cancelling: since(STOPS_WHILE_CANCELLING, optional(ulid)),
    /**
     * Set if the request was made at a site that the VM had already left. It has the VM's newest move, and the time of
     * the request.
     */
    carried: since(MOVES_ACROSS_RECOVERIES, optional(record({ m: ulid, atMs: agreedMs }))),
    /**
     * The time of the operator's request, by most peers' clocks. The replicated clock would lag in an idle
     * group.
     */
    askedMs: since(PAIRS, optional(agreedMs)),
    /**
     * Whether the VM's host reports the request late, having stored it only locally while its site had no majority
     * (node/reconcile/wishes.ts). It then counts only if there was no later request.
     */
    isWish: since(PAIRS, optional(boolean)),
  })({
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { askedMs, carried, isWish = false, ...command }, at) {
      const vm = state.vms[command.vm]
      if (vm === undefined) return noVm(command.vm)
      if (vm.deleting) return beingDeleted(vm, command.wanted)
      if (vm.move !== undefined && vm.move.m !== command.cancelling) return busy(vm)
      if (carried !== undefined) {
        if (vm.settled === carried.m) return ok(vm.epoch)
        vm.settled = carried.m
        const lastMs = at.level >= OWNED_FACTS ? vm.askedMs : vm.wantedMs
        if (carried.atMs < (lastMs ?? 0)) return ok(vm.epoch)
      }
      if (askedMs !== undefined) {
        if (isWish && askedMs <= (vm.askedMs ?? 0)) return ok(vm.epoch)
        vm.askedMs = Math.max(askedMs, Math.min((vm.askedMs ?? 0) + 1, 2 ** 52))
      }
      changeRecord(state, vm, { wanted: command.wanted }, at)
      vm.kill = command.kill
      if (at.level >= OWNED_FACTS) vm.wantedMs = at.nowMs
      else if (at.level >= MOVES_ACROSS_RECOVERIES) vm.wantedMs = carried?.atMs ?? at.nowMs
      return ok(vm.epoch)
    },
  }),

  /** Changes the spec of a VM that stays where it is, and its name. The guest gets both at its next start. */
  'vm-spec': siteRow({
    vm: vmId,
    name,
    spec,
    /** Whether to write the VM's new name into the specs of the VMs that depend on it (dependencies.ts). */
    dependents: since(RENAMED_DEPENDENCIES, optional(boolean)),
    basis,
  })({
    level: CHANGED_SPECS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { vm: id, basis: read, dependents = false, ...next }, at) {
      const { [id]: vm, ...vms } = state.vms
      if (vm === undefined) return noVm(id)
      if (vm.move !== undefined) return busy(vm)
      const missing = at.level >= RENAMED_DEPENDENCIES ? missingDependency(state, next, vm) : undefined
      if (missing !== undefined) return noVm(missing)
      const others = { ...state, vms }
      // Capacity is not checked if the VM's host was removed. The change may be what lets the VM fail over, and the
      // failover checks the next host's capacity.
      const isStranded = at.level >= TRANSITIONS && state.hosts[vm.host] === undefined
      const refused =
        whyOutdated(vm.name, read, vm.spec) ??
        nameTaken(others, id, next.name) ??
        whyNotHeld(state, id, next) ??
        overQuota(state, { ...vm, ...next }, at.level) ??
        (isStranded ? undefined : noRoom(others, vm.host, { ...next, disks: vm.disks }, at.level))
      if (refused !== undefined) return failed(refused)
      const renamed = dependents && next.name !== vm.name ? renamedInDependents(state, vm, next.name) : ok([])
      if (!renamed.ok) return renamed
      for (const [dependent, text] of renamed.value) changeRecord(state, dependent, { spec: text }, at)
      keepDevices(state, vm, next)
      // A fleet that has yet to look at the VM's new disks must be able to tell this change from what they have brought.
      const { replaced } = fleetOfVm(state, id)?.members.find((member) => member.vm === id) ?? {}
      if (replaced !== undefined && at.level >= SAFE_DEFAULTS) replaced.got ??= vm.spec
      changeRecord(state, vm, next, at)
      return ok(vm.epoch)
    },
  }),

  /** Frees devices after the VM's host has reported that the guest no longer has them. */
  'vm-release': siteRow({ vm: vmId, devices: list(name, HOST_DEVICES_MAX) })({
    level: RUNTIMES,
    by: HOST,
    uncommitted: 'dropped',
    apply({ vms }, { devices, vm: id }) {
      const vm = vms[id]
      if (vm === undefined) return noVm(id)
      setReleasing(vm, vm.releasing?.filter((each) => !devices.includes(each)) ?? [])
      return ok(vm.epoch)
    },
  }),

  /** Removes the user data from a VM's spec, once the VM's host has stored that data (node/vm/user-data/withheld-user-data.ts). */
  'vm-withhold': siteRow({ vm: vmId })({
    level: USER_DATA,
    by: HOST,
    // A recovery may drop this command, because the VM's host proposes it again.
    uncommitted: 'dropped',
    apply(state, { vm: id }, at) {
      const vm = state.vms[id]
      if (vm === undefined) return noVm(id)
      changeRecord(state, vm, { spec: withheldText(vm.spec) }, at)
      return ok(vm.epoch)
    },
  }),

  'vm-delete': siteRow({
    vm: vmId,
    /** Set when an operator declares that the VM's host is permanently gone. */
    force: since(FORCED_DELETIONS, optional(boolean)),
    /** Whether the deletion is final. It stays so if the VM is deleted again meanwhile. */
    purge: since(PROTECTED_SITES, optional(boolean)),
    /** Set for a fleet's VM of which no data is left, so that its lock has nothing to protect. */
    ignoresLock: since(PROTECTED_SITES, optional(boolean)),
  })({
    by: OPERATOR,
    uncommitted: 'dropped',
    apply(state, { vm: id, force = false, ignoresLock = false, purge = false }, at) {
      const vm = state.vms[id]
      if (vm === undefined) return noVm(id)
      const canBeUndone = at.level >= PROTECTED_SITES
      if (canBeUndone && isLocked(vm) && !vm.deleting && !ignoresLock)
        return failed({ code: 'VM_LOCKED', vm: vm.name })
      const isPurge = purge || vm.deletion?.isPurge === true
      if (force) return deleteLost(state, vm, at.level, isPurge)
      if (vm.move !== undefined) return busy(vm)
      if (canBeUndone) vm.deletion = { spec: vm.deletion?.spec ?? vm.spec, isPurge }
      changeRecord(state, vm, { deleting: true, wanted: 'stopped' }, at)
      return ok(vm.epoch)
    },
  }),

  /**
   * The host reports that it has deleted the VM's guest, and the grant that entitled the host to run it. With `keptMs`
   * the host keeps the disks from that time on, and without it has none.
   */
  'vm-gone': siteRow({ vm: vmId, epoch, keptMs: since(PROTECTED_SITES, optional(agreedMs)) })({
    by: HOST,
    uncommitted: 'dropped',
    apply(state, { keptMs, ...command }) {
      const vm = state.vms[command.vm]
      if (vm === undefined) return ok(undefined)
      if (!vm.deleting || !hasEpoch(vm, command.epoch)) return staleEpoch(vm, command.epoch)
      for (const held of vm.addresses ?? []) release(state.pool, held)
      loseVolumes(state, vm)
      // A host that has no disks to keep makes no purge of the deletion, because other hosts may have the last copies.
      const isPurged = vm.deletion?.isPurge === true
      bury(state, { vm: vm.id, epoch: vm.epoch, ...(isPurged && { isPurged }) })
      if (keptMs !== undefined && !isPurged) keepDeleted(state, vm, keptMs)
      return ok(undefined)
    },
  }),
}

/**
 * Deletes a VM whose host is declared permanently gone. If that host returns, the higher epoch ends its right to run
 * the VM: the guest is stopped, and its disks are archived there. A move inside the site ends too, because the
 * `vm-take` entry that would complete it finds no VM. During a move to another site the deletion is refused, because
 * the mesh's log may already have completed that move.
 */
function deleteLost(state: SiteState, vm: SiteVm, level: number, isPurged: boolean): Outcome<Epoch> {
  if (vm.move !== undefined && state.hosts[vm.move.host] === undefined) return busy(vm)
  const last = nextPlacement(vm.epoch, generationOf(state))
  loseVolumes(state, vm)
  if (level >= LAST_COPIES) leaveVolumesToStandby(state, vm)
  bury(state, { vm: vm.id, epoch: last, name: vm.name, ...(isPurged && { isPurged }) })
  return ok(last)
}
