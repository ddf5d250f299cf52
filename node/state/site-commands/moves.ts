/**
 * Commands for a move m of a VM whose home is this site:
 *
 *   placed ─vm-move─▶ moving m ─vm-take─▶ placed on the other host          (inside the site)
 *                        ├──────vm-left──▶ gone: the mesh's log has the take   (to another site)
 *                        └─vm-move-cancel▶ placed as before
 *
 * While `move` is set, no other host gets a grant for the VM, and only a `vm-want` that names m changes it.
 */
import { compareEpochs, compareHomes, epoch, nextPlacement } from '../../../protocols/epoch.ts'
import {
  CHANGED_SPECS,
  FORCED_CANCELS,
  MOVES_ACROSS_RECOVERIES,
  PLACEMENT,
  RENAMED_DEPENDENCIES,
  STACKS,
  WAYS_BACK,
} from '../../../protocols/features.ts'
import { peerId, siteId, ulid, vmId } from '../../../protocols/ids.ts'
import { FAILED_MOVES_KEPT } from '../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Words } from '../../../protocols/wording/phrases.ts'
import { boolean, optional, since, text } from '../../../protocols/shape.ts'
import { noRoom } from '../capacity.ts'
import { siteRow } from '../commands.ts'
import { missingDependency } from '../dependencies.ts'
import { noteDeparture } from '../drained.ts'
import { named, offered, staleOffer } from '../move-offers.ts'
import { HOST, itself } from '../access/proposers.ts'
import { isRemoved } from '../mesh.ts'
import { begun, generationOf, isUncertain, isUnheard } from '../recovery.ts'
import { reasonAt } from '../released/refusals.ts'
import type { SiteVm } from '../site.ts'
import { changeRecord } from '../vm-changes.ts'
import { disks, specText, wanted } from '../vm-spec.ts'
import { beingDeleted, busy, hasEpoch, noVm, staleEpoch } from './checks.ts'
import { brokenAtHost } from '../ties.ts'
import { whyNotHeld, whyNotTakenAlong } from '../volumes.ts'

export const MOVES = {
  /** Marks a VM as moving. It is refused if the VM's `epoch` or `wanted` has changed since the move started. */
  'vm-move': siteRow({
    m: ulid,
    vm: vmId,
    to: siteId,
    host: peerId,
    epoch,
    wanted,
    named,
    /** The spec that the VM gets when its move is committed, if its bridges have other names at the destination. */
    spec: since(CHANGED_SPECS, optional(specText)),
    /** Whether `spec` names the VM's dependencies as they are called at the destination. */
    renames: since(WAYS_BACK, optional(boolean)),
  })({
    by: HOST,
    uncommitted: 'applied',
    apply(state, { m, to, host, spec, ...command }, { level, nowMs }) {
      const vm = state.vms[command.vm]
      if (vm === undefined) return noVm(command.vm)
      if (vm.move !== undefined) return vm.move.m === m ? ok(vm.epoch) : busy(vm)
      const refuse = (why: Words): Outcome<never> => failed({ code: 'MOVE_REFUSED', vm: vm.name, why })
      const isChecked = spec !== undefined && level >= RENAMED_DEPENDENCIES && command.renames !== true
      const missing = isChecked ? missingDependency(state, { spec }, vm) : undefined
      if (missing !== undefined) return refuse({ say: 'dependency-renamed', name: missing })
      if (vm.deleting) return beingDeleted(vm, { say: 'moved' })
      if (!hasEpoch(vm, command.epoch)) return staleEpoch(vm, command.epoch)
      if (vm.wanted !== command.wanted) {
        const what = { say: 'wanted-state-of', name: vm.name } as const
        return failed({ code: 'STALE', what, expected: command.wanted, found: vm.wanted })
      }
      if (host === vm.host) return refuse({ say: 'there-already' })
      // Inside the site, this command itself reserves the capacity. For a move to another site, that site's group has
      // reserved it.
      const refused =
        whyNotHeld(state, vm.id, { spec: spec ?? vm.spec }) ??
        (state.hosts[host]
          ? (noRoom(state, host, vm, level) ?? brokenAtHost(state, host, vm, 'leads', level))
          : whyNotTakenAlong(state, vm, level))
      if (refused !== undefined) return failed(refused)
      vm.move = { m, to, host, ...(spec !== undefined && { spec }) }
      if (command.named === true)
        Object.assign(vm.move, { named: true, generation: generationOf(state), markedMs: nowMs })
      return ok(vm.epoch)
    },
  }),

  'vm-take': siteRow({ m: ulid, vm: vmId, host: peerId, disks, offered })({
    by: itself('host'),
    uncommitted: 'dropped',
    apply(state, { m, host, ...command }, at) {
      const vm = state.vms[command.vm]
      if (vm === undefined) return noVm(command.vm)
      if (vm.ended?.m === m && vm.ended.how === 'taken' && vm.host === host) return ok(vm.epoch)
      if (vm.move?.m !== m || vm.move.host !== host) return notMoving(vm, m)
      const stale = staleOffer(state, { ...vm.move, name: vm.name }, command)
      if (stale !== undefined) return failed(stale)
      noteDeparture(state, vm, at.level)
      // If the VM moves to its standby, the two hosts swap roles. The pair's record is then of an earlier epoch, and
      // only names the next standby.
      if (vm.pair?.standby === host) vm.pair.standby = vm.host
      vm.host = host
      delete vm.releasing
      vm.epoch = nextPlacement(vm.epoch, generationOf(state))
      vm.disks = command.disks
      delete vm.origin
      changeRecord(state, vm, { spec: vm.move.spec ?? vm.spec }, at)
      endMove(vm, 'taken', '')
      return ok(vm.epoch)
    },
  }),

  /**
   * Cancels a move. Success means that the destination has not taken the VM, and never will under that epoch.
   * MOVE_TAKEN means that the destination took the VM first.
   */
  'vm-move-cancel': siteRow({
    m: ulid,
    vm: vmId,
    epoch,
    why: text(300),
    ...begun,
    /** `force` and `host` have the same meaning as in the mesh's `move-cancel`. */
    force: since(FORCED_CANCELS, optional(boolean)),
    host: since(MOVES_ACROSS_RECOVERIES, optional(peerId)),
  })({
    // Any peer may ask about a move that is over, but only the source may cancel the current move. If the source is
    // lost, another peer may clear a move that no host of this site can take (node/features/vms/lost-source.ts). That
    // peer may use force only if the destination was removed.
    by: {
      role: 'host',
      allows: ({ vm, m, force }, { from, mesh, state }) => {
        const here = state.vms[vm]
        if (here === undefined || here.host === from) return true
        if (here.move?.m !== m) return force !== true
        return (
          state.hosts[here.move.host] === undefined && (force !== true || isRemoved(mesh, here.move.host))
        )
      },
    },
    uncommitted: 'dropped',
    apply(state, { m, why, ...command }, { level }) {
      const vm = state.vms[command.vm]
      if (vm === undefined) return ok(undefined)
      const marked = vm.move?.m === m ? vm.move : undefined
      const isTaken = vm.ended?.m === m && vm.ended.how === 'taken'
      if (isTaken || (marked === undefined && compareEpochs(vm.epoch, command.epoch) > 0))
        return failed({ code: 'MOVE_TAKEN', vm: vm.name, by: vm.host })
      // For a move to another site, the mesh's log decides whether the move was completed in a log generation that a
      // recovery has lost. The VM's `move` in the site's log proves nothing.
      const leavesSite =
        marked !== undefined && state.hosts[marked.host] === undefined && !isUnheard(state, marked.host)
      const host = marked?.host ?? command.host
      if (vm.ended?.m !== m && !leavesSite && isUncertain(state, command, host)) {
        if (command.force !== true)
          return failed({ code: 'UNCERTAIN', vm: vm.name, group: 'site', host: host ?? '' })
        // A recovery may have lost a `vm-take`, the entry that gives the VM to the move's destination. The new
        // ownership epoch is above any epoch that such an entry gave, so the destination's copy of the VM ends as soon
        // as its host learns the new epoch.
        vm.epoch = nextPlacement(vm.epoch, generationOf(state))
        delete vm.move
        vm.ended = { m, how: 'cancelled', why, unsafe: true }
      } else if (marked !== undefined) endMove(vm, 'cancelled', why)
      if (level >= PLACEMENT && marked !== undefined && !leavesSite)
        vm.failedMoves = [...(vm.failedMoves ?? []), { m, host: marked.host }].slice(-FAILED_MOVES_KEPT)
      return ok(vm.epoch)
    },
  }),

  /**
   * Raises a VM's epoch after the forced cancellation of its move in the mesh's log has given its home site a new
   * epoch. The VM stays, and continues under that epoch.
   */
  'vm-raise': siteRow({ vm: vmId, epoch })({
    level: FORCED_CANCELS,
    by: HOST,
    uncommitted: 'applied',
    apply({ vms }, command, { level }) {
      const vm = vms[command.vm]
      if (vm === undefined || compareEpochs(command.epoch, vm.epoch) <= 0) return ok(vm?.epoch)
      vm.epoch = command.epoch
      endMove(vm, 'cancelled', reasonAt({ say: 'by-force' }, level))
      return ok(vm.epoch)
    },
  }),

  /**
   * Records that an external system has moved a driver program's workload, which has no disks. The workload is already
   * on the new host, so capacity is not checked.
   */
  'vm-migrated': siteRow({ vm: vmId, host: peerId, epoch })({
    level: STACKS,
    by: HOST,
    uncommitted: 'applied',
    apply(state, { host, ...command }) {
      const vm = state.vms[command.vm]
      if (vm === undefined) return noVm(command.vm)
      if (vm.host === host) return ok(vm.epoch)
      if (vm.deleting) return beingDeleted(vm, { say: 'moved' })
      if (!hasEpoch(vm, command.epoch) || vm.disks.length > 0 || state.hosts[host] === undefined)
        return staleEpoch(vm, command.epoch)
      vm.host = host
      vm.epoch = nextPlacement(vm.epoch, generationOf(state))
      return ok(vm.epoch)
    },
  }),

  /**
   * Deletes the record of a VM that has moved to another site. `home` is the epoch of its new home, which proves the
   * move to a log that was recovered from before it.
   */
  'vm-left': siteRow({ m: ulid, vm: vmId, home: since(MOVES_ACROSS_RECOVERIES, optional(epoch)) })({
    by: HOST,
    uncommitted: 'dropped',
    apply(state, { m, vm: id, home }, { level }) {
      const { vms } = state
      const vm = vms[id]
      if (vm === undefined) return ok(undefined)
      const isHomeAbove = home !== undefined && compareHomes(home, vm.epoch) > 0
      if (vm.move?.m !== m && !isHomeAbove) return notMoving(vm, m)
      if (vm.move?.m === m) noteDeparture(state, vm, level)
      delete vms[id]
      return ok(undefined)
    },
  }),
}

const notMoving = (vm: SiteVm, m: string): Outcome<never> =>
  failed({
    code: 'MOVE_CANCELLED',
    vm: vm.name,
    why: vm.ended?.m === m ? howEnded(vm.ended) : { say: 'not-under-move', m },
  })

const howEnded = ({ how, why }: NonNullable<SiteVm['ended']>): Words =>
  how === 'taken' ? { say: 'taken' } : why === '' ? { say: 'cancelled' } : { say: 'cancelled-because', why }

function endMove(vm: SiteVm, how: 'taken' | 'cancelled', why: string): void {
  if (vm.move === undefined) return
  vm.ended = { m: vm.move.m, how, why }
  delete vm.move
}
