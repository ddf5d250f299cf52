/**
 * Commands for a move m of a VM to another site:
 *
 *   (none) ─move-intend─▶ intended ─move-take─▶ taken
 *                            └────move-cancel──▶ cancelled
 *
 * Take and cancel compare (vm, m, generation): whichever is committed first wins, and no timeout can stand in for
 * either (move-offers.ts).
 */
import { compareEpochs, compareHomes, epoch, type Epoch, nextHome } from '../../../protocols/epoch.ts'
import {
  FORCED_CANCELS,
  MOVES_ACROSS_RECOVERIES,
  PAIRS,
  STOPS_WHILE_WAITING,
  USER_DATA,
  WAYS_BACK,
  PROTECTED_SITES,
} from '../../../protocols/features.ts'
import { peerId, siteId, ulid, type VmId, vmId } from '../../../protocols/ids.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { compareArmings } from '../../../protocols/pairs.ts'
import { heard, type Words } from '../../../protocols/wording/phrases.ts'
import { boolean, optional, since, text } from '../../../protocols/shape.ts'
import { withVmRecord } from '../../../protocols/vm-record.ts'
import { withheldText } from '../../vm/user-data/withheld-user-data.ts'
import { meshRow } from '../commands.ts'
import { noteFormerHome } from '../former-homes.ts'
import { homeOf, type MeshMove, moveFields, pendingPower, recovered, takenEpoch } from '../mesh.ts'
import { named, offered, staleOffer } from '../move-offers.ts'
import { HOME, itself, OPERATOR } from '../access/proposers.ts'
import { begun, generationOf, isUncertain } from '../recovery.ts'
import { armedIn } from '../site-leases.ts'
import { disks, specText, wanted } from '../vm-spec.ts'
import { brokenAtSite } from '../ties.ts'

const { source: _, ...recoveryFields } = moveFields

export const MOVES = {
  'move-intend': meshRow(withVmRecord({ ...moveFields, spec: specText, named }))({
    by: {
      role: 'itself',
      allows: (intent, { from, site }) => intent.source === from && intent.from === site,
    },
    uncommitted: 'applied',
    apply(state, move) {
      const newest = state.moves[move.vm]
      if (newest?.m === move.m)
        return newest.state === 'intended' ? ok(undefined) : cancelled(move.vm, newest)
      if (newest?.state === 'intended')
        return failed({ code: 'BUSY', vm: move.name, by: { say: 'move', m: newest.m } })
      const home = homeOf(state, move.vm)
      if (home.site !== move.from) {
        const what = { say: 'home-of', name: move.name } as const
        return failed({ code: 'STALE', what, expected: move.from, found: home.site })
      }
      if (compareEpochs(move.epoch, home.epoch) < 0)
        return stale({ say: 'epoch-of', name: move.name }, move.epoch, home.epoch)
      if (state.peers[move.host]?.site !== move.to) return failed({ code: 'NOT_ADMITTED', peer: move.host })
      const broken = brokenAtSite(state, move.to, { id: move.vm, name: move.name }, 'leads')
      if (broken !== undefined) return failed(broken)
      const generation = generationOf(state)
      state.moves[move.vm] = {
        ...move,
        state: 'intended',
        why: '',
        disks: [],
        ...(generation > 0 && { generation }),
      }
      return ok(undefined)
    },
  }),

  'move-take': meshRow({
    m: ulid,
    vm: vmId,
    host: peerId,
    disks,
    offered,
    /**
     * The desired power state, which replaces the state in `move-intend` if the VM was started or stopped while its
     * move waited.
     */
    wanted: since(STOPS_WHILE_WAITING, optional(wanted)),
  })({
    by: itself('host'),
    uncommitted: 'dropped',
    apply(state, command) {
      const move = state.moves[command.vm]
      // The same host may repeat its `move-take`, because it may not have received the answer.
      if (move?.m === command.m && move.state === 'taken' && move.host === command.host) return ok(undefined)
      if (move?.m !== command.m || move.state !== 'intended') return cancelled(command.vm, move)
      if (move.host !== command.host) {
        return failed({ code: 'NOT_GRANTED', vm: move.name, why: { say: 'other-host-named' } })
      }
      const refused = staleOffer(state, move, command)
      if (refused !== undefined) return failed(refused)
      // The new epoch uses the generation in which the VM was offered, because the present generation may have given
      // the same epoch to another host.
      if (command.offered !== undefined && command.offered > 0) move.generation = command.offered
      move.state = 'taken'
      move.disks = command.disks
      move.wanted = command.wanted ?? move.wanted
      state.homes[command.vm] = { site: move.to, epoch: takenEpoch(move) }
      noteFormerHome(state, move)
      return ok(undefined)
    },
  }),

  /**
   * Cancels a move. Success means that the destination has not taken the VM, and never will under that epoch.
   * MOVE_TAKEN means that its `move-take` was committed first. `epoch` is the epoch from the move's `move-intend`, so
   * that a request to cancel an unknown or long finished move can be answered too.
   */
  'move-cancel': meshRow({
    m: ulid,
    vm: vmId,
    epoch,
    why: text(300),
    ...begun,
    /**
     * Set when an operator declares that a destination which has not reported its VMs since a recovery of the log is
     * permanently gone (design.md, section 3, (d)).
     */
    force: since(FORCED_CANCELS, optional(boolean)),
    /** The move's destination as the source knows it, because the log may have lost the `move-intend` entry. */
    host: since(MOVES_ACROSS_RECOVERIES, optional(peerId)),
  })({
    // Any peer may ask about a move that is over. Only its source, or the site of a lost source, may cancel the current
    // move.
    by: {
      role: 'home',
      allows: (command, proposal) => {
        const move = proposal.mesh.moves[command.vm]
        return move?.m === command.m
          ? move.source === proposal.from || (move.from === proposal.site && command.force !== true)
          : command.force !== true || HOME.allows(command, proposal)
      },
    },
    uncommitted: 'dropped',
    apply(state, { m, vm, epoch: under, why, force = false, host, ...said }) {
      const known = state.moves[vm]?.m === m ? state.moves[vm] : undefined
      if (known?.state === 'taken') return failed({ code: 'MOVE_TAKEN', vm: known.name, by: known.host })
      // Only a VM's newest move is stored. If the destination of an older move has taken the VM, the record of the VM's
      // home site has a higher epoch.
      const home = homeOf(state, vm)
      if (known === undefined && compareHomes(home.epoch, under) > 0)
        return failed({ code: 'MOVE_TAKEN', vm, by: home.site })
      if (known?.state === 'cancelled') return ok(undefined)
      const destination = known?.host ?? host
      if (isUncertain(state, said, destination)) {
        if (!force)
          return failed({ code: 'UNCERTAIN', vm: known?.name ?? vm, group: 'mesh', host: destination ?? '' })
        // A recovery may have lost the `move-take` entry that gave the VM to its destination. The new epoch is above
        // any epoch from such an entry, so the destination's copy of the VM ends as soon as its host learns the new
        // epoch.
        state.homes[vm] = { site: home.site, epoch: nextHome(home.epoch, generationOf(state)), unsafe: true }
      }
      if (known !== undefined) Object.assign(known, { state: 'cancelled', why, spec: '' })
      return ok(undefined)
    },
  }),

  /**
   * Takes a VM from a lost site by force, on an operator's order. This is unsafe, because that site may still run the
   * VM. It is stored as a move that the destination completed without an offer from the source, so both sites follow it
   * like any other move. It ends any move of the VM that is still undecided. `epoch` is the epoch of the VM's recovery
   * point. With `recovered.lease` the holder of the VM's replica takes it after that lease has ended, which is safe. The
   * command then fails unless the VM is still armed under that lease.
   */
  'vm-recover': meshRow(withVmRecord({ ...recoveryFields, spec: specText, disks, recovered }))({
    level: PAIRS,
    by: itself('host'),
    uncommitted: 'dropped',
    apply(state, command) {
      const { from, host, m, name, to, vm } = command
      if (state.moves[vm]?.m === m) return ok(undefined)
      const home = homeOf(state, vm)
      if (home.site !== from || from === to)
        return failed({ code: 'STALE', what: { say: 'home-of', name }, expected: from, found: home.site })
      if (state.peers[host]?.site !== to) return failed({ code: 'NOT_ADMITTED', peer: host })
      const { lease } = command.recovered
      const armed = armedIn(state, vm)
      if (lease !== undefined && (armed?.holder !== host || compareArmings(armed, lease) !== 0))
        return failed({ code: 'CANCELLED', what: `the takeover of ${name}, which is not armed any more,` })
      const broken = brokenAtSite(state, to, { id: vm, name }, 'failover')
      if (broken !== undefined) return failed(broken)
      const generation = generationOf(state)
      const move = {
        ...command,
        source: state.sites[from]?.founder ?? host,
        epoch: compareEpochs(command.epoch, home.epoch) > 0 ? command.epoch : home.epoch,
        state: 'taken' as const,
        why: '',
        ...(generation > 0 && { generation }),
      }
      state.moves[vm] = move
      state.homes[vm] = { site: to, epoch: takenEpoch(move), unsafe: true }
      noteFormerHome(state, move)
      return ok(undefined)
    },
  }),

  /** Lets a limited site hold replicas of the VMs that have left it, because an operator knows that it was not stolen. */
  'site-return': meshRow({ site: siteId })({
    level: WAYS_BACK,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply({ formerHomes = {} }, { site }) {
      for (const each of Object.values(formerHomes)) if (each.anchor?.site === site) each.isCleared = true
      return ok(undefined)
    },
  }),

  /**
   * Passes a requested power state on to the VM's present home site. The request reached a former home site, which was
   * cancelling move `m` after its destination had already taken the VM.
   */
  'move-wish': meshRow({ m: ulid, vm: vmId, ...pendingPower })({
    level: MOVES_ACROSS_RECOVERIES,
    by: OPERATOR,
    uncommitted: 'applied',
    apply({ moves }, { vm, ...wish }) {
      const move = moves[vm]
      if (move === undefined || (move.m === wish.m && move.state !== 'taken')) return cancelled(vm, move)
      if (move.wish?.m !== wish.m) move.wish = wish
      return ok(undefined)
    },
  }),

  /**
   * Deletes the newest move and arming of a VM that its home site has deleted under this epoch. The record of the VM's home site
   * stays as a tombstone. From that record, a former home site that was cut off learns that its copy is void, and a
   * source that cancels an old move learns that the destination has taken the VM.
   */
  'vm-deleted': meshRow({ vm: vmId, epoch, isPurged: since(PROTECTED_SITES, optional(boolean)) })({
    by: HOME,
    uncommitted: 'dropped',
    apply(state, { vm, epoch: under, isPurged }) {
      const move = state.moves[vm]
      const recorded = state.homes[vm]
      if (compareHomes(under, homeOf(state, vm).epoch) >= 0) {
        delete state.armings?.[vm]
        if (isPurged && recorded && move?.state !== 'intended') state.homes[vm] = { ...recorded, isPurged }
      }
      if (move === undefined) return ok(undefined)
      if (move.state === 'intended')
        return failed({ code: 'BUSY', vm: move.name, by: { say: 'move', m: move.m } })
      const home = homeOf(state, vm)
      if (compareHomes(under, home.epoch) < 0)
        return stale({ say: 'home-of', name: move.name }, under, home.epoch)
      delete state.moves[vm]
      delete state.formerHomes?.[vm]
      return ok(undefined)
    },
  }),

  /**
   * Removes the user data from the spec in the VM's newest move, once the VM's new host has stored that data
   * (node/vm/user-data/withheld-user-data.ts).
   */
  'vm-withhold': meshRow({ vm: vmId })({
    level: USER_DATA,
    by: HOME,
    // A recovery may drop this command, because the VM's host proposes it again.
    uncommitted: 'dropped',
    apply({ moves }, { vm }) {
      const move = moves[vm]
      if (move?.state === 'taken') move.spec = withheldText(move.spec)
      return ok(undefined)
    },
  }),
}

const stale = (what: Words, expected: Epoch, found: Epoch): Outcome<never> =>
  failed({ code: 'STALE', what, expected: expected.join('.'), found: found.join('.') })

const cancelled = (vm: VmId, move: MeshMove | undefined): Outcome<never> =>
  failed({ code: 'MOVE_CANCELLED', vm: move?.name ?? vm, why: move?.why ? heard(move.why) : { say: 'over' } })
