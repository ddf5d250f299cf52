/**
 * Lets a peer decide a proposal whose outcome it does not know. A restore, a failover, a creation from a recovery
 * point or an issue of addresses is identified by the id of its origin. Once that id is withdrawn, the command has
 * either been applied or will be refused, however long a leader or a link has delayed it.
 */
import { OWNED_FACTS } from '../../../protocols/features.ts'
import { ulid } from '../../../protocols/ids.ts'
import { WITHDRAWALS_KEPT } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { type AnyRow, type At, siteRow } from '../commands.ts'
import { reservedFor } from '../networks.ts'
import { OPERATOR } from '../access/proposers.ts'
import { generationOf } from '../recovery.ts'
import type { SiteState } from '../site.ts'

export const WITHDRAWALS = {
  /**
   * Refuses each later `vm-create`, `vm-restore`, `vm-failover` or `address-issue` whose origin has this id, and frees
   * the addresses that are still reserved for it.
   */
  'origin-withdraw': siteRow({ id: ulid })({
    level: OWNED_FACTS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { id }, { isUncommitted }) {
      state.withdrawn = [...new Set(state.withdrawn).add(id)].slice(-WITHDRAWALS_KEPT)
      // A recovery may have lost the entry that gave an address to a VM, so an address from before it stays taken.
      for (const issue of reservedFor(state.pool, id))
        if (!isUncommitted && issue.reserved?.generation === generationOf(state)) issue.holder = ''
      return ok(undefined)
    },
  }),
}

/**
 * Wraps the definition of a log command, so that the command is refused once its proposal, which `origin.id`
 * identifies, was withdrawn.
 */
export const withdrawable = <Row extends AnyRow<SiteState>>(row: Row): Row => ({
  ...row,
  apply: (state: SiteState, command: { origin?: { id: string } }, at: At) =>
    command.origin && state.withdrawn?.includes(command.origin.id)
      ? failed({ code: 'CANCELLED', what: command.origin.id })
      : row.apply(state, command as never, at),
})
