/**
 * The command that records the members of groups that are `apart` or `together` by site. A member's site is its home,
 * so a move needs no entry here.
 */
import { PLACEMENT } from '../../../protocols/features.ts'
import { vmId } from '../../../protocols/ids.ts'
import { TIED_VMS_MAX } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { boolean } from '../../../protocols/shape.ts'
import { meshRow } from '../commands.ts'
import { homeOf, tiedFields } from '../mesh.ts'
import { HOME } from '../access/proposers.ts'
import { brokenAtSite } from '../ties.ts'

export const TIES = {
  /**
   * Replaces a VM's placement rules by site. `isNew` marks a VM that is about to be created, which is refused if its
   * site would break a rule.
   */
  'vm-ties': meshRow({ vm: vmId, ...tiedFields, isNew: boolean })({
    level: PLACEMENT,
    by: HOME,
    // A recovery may drop this command, because the leader of the VM's site proposes it again.
    uncommitted: 'dropped',
    apply(state, { isNew, name, ties, vm: id }) {
      if (ties.length === 0) return ok(void delete state.tied?.[id])
      const refused = isNew && brokenAtSite(state, homeOf(state, id).site, { id, name }, 'joins', ties)
      if (refused) return failed(refused)
      state.tied ??= {}
      if (state.tied[id] === undefined && Object.keys(state.tied).length >= TIED_VMS_MAX)
        return failed({ code: 'RATE_LIMITED', what: { say: 'tied-vms' }, retryAfterMs: 0 })
      state.tied[id] = { name, ties }
      return ok(undefined)
    },
  }),
}
