/** Commands that prepare or follow a recovery of the mesh's group (recovery.ts) or of a site's (generations.ts). */
import { compareHomes, epoch } from '../../../protocols/epoch.ts'
import { MOVES_ACROSS_RECOVERIES, SITE_GENERATIONS, WAYS_BACK } from '../../../protocols/features.ts'
import { peerId, vmId } from '../../../protocols/ids.ts'
import { ok } from '../../../protocols/outcome.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { optional } from '../../../protocols/shape.ts'
import { signerKey } from '../../../protocols/signatures.ts'
import { meshRow } from '../commands.ts'
import { noteFormerHome } from '../former-homes.ts'
import { register, siteGeneration } from '../generations.ts'
import { homeOf, wallMs } from '../mesh.ts'
import { itself } from '../access/proposers.ts'
import { generation, generationOf, heard } from '../recovery.ts'
import { reasonAt } from '../released/refusals.ts'
import { disks } from '../vm-spec.ts'

export const RECOVERIES = {
  /** Names the key that may sign a recovery of the mesh. Without `key`, it revokes that key. */
  'recovery-key': meshRow({ key: optional(signerKey), by: peerId, atMs: wallMs, sponsor: optional(peerId) })({
    level: WAYS_BACK,
    by: itself('by'),
    // A recovery applies an uncommitted change, because a revoked key must not become valid again.
    uncommitted: 'applied',
    apply(state, { key, ...naming }) {
      if (key === undefined) delete state.recoveryKey
      else state.recoveryKey = { key, ...naming }
      return ok(undefined)
    },
  }),

  /**
   * Reports a grant that a host holds to the recovered log. The grant proves a completed move that this log may have
   * lost. The VM's home site with the higher epoch wins.
   */
  'present-grant': meshRow({ peer: peerId, generation, vm: vmId, epoch, disks })({
    by: itself('peer'),
    uncommitted: 'applied',
    apply(state, { peer, vm, epoch: held, disks: captured, ...command }, { level }) {
      const site = state.peers[peer]?.site
      if (command.generation !== generationOf(state) || site === undefined) return ok(undefined)
      if (compareHomes(held, homeOf(state, vm).epoch) <= 0) return ok(undefined)
      state.homes[vm] = { site, epoch: held }
      const move = state.moves[vm]
      if (move === undefined || compareHomes(move.epoch, held) >= 0) return ok(undefined)
      if (move.state !== 'intended') return ok(undefined)
      // The peer has become the VM's owner through this move, or through a later move that the log has lost. Either
      // way, this move is over.
      if (move.host === peer) {
        Object.assign(move, { state: 'taken', disks: captured })
        noteFormerHome(state, move)
        // The move may have been committed in a generation of this log that has since been replaced. Record that
        // generation, so that `takenEpoch` gives the epoch under which the host holds the VM.
        if (level >= MOVES_ACROSS_RECOVERIES && held[0] > 0) move.generation = held[0]
      } else
        Object.assign(move, { state: 'cancelled', why: reasonAt({ say: 'later-move' }, level), spec: '' })
      return ok(undefined)
    },
  }),

  /** Records that a host has reported all its grants after a recovery of the log. */
  presented: meshRow({ peer: peerId, generation })({
    by: itself('peer'),
    uncommitted: 'dropped',
    apply: (state, command) => ok(heard(state, command.peer, command.generation)),
  }),

  /**
   * Registers the generation of a site's recovered group. STALE means that another generation is registered, to which
   * the proposed generation must give way.
   */
  'site-generation': meshRow(siteGeneration)({
    level: SITE_GENERATIONS,
    // The proposer is the leader of the site's group: a peer of the site, or the peer that has recovered the group from
    // its log copy.
    by: {
      role: 'home',
      allows: ({ site, member }, proposal) =>
        site === proposal.site || (member !== '' && peerOf(member) === proposal.from),
    },
    // A recovery may drop this command, because the site's leader proposes it again.
    uncommitted: 'dropped',
    apply: register,
  }),
}
