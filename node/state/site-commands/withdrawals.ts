/**
 * Lets a peer decide a proposal whose outcome it does not know. A restore, a failover or a creation from a recovery
 * point is identified by the id of its origin. Once that id is withdrawn, the command has either been applied or will
 * be refused, however long a leader or a link has delayed it.
 */
import { OWNED_FACTS } from '../../../protocols/features.ts'
import { ulid } from '../../../protocols/ids.ts'
import { WITHDRAWALS_KEPT } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { type AnyRow, type At, siteRow } from '../commands.ts'
import { OPERATOR } from '../proposers.ts'
import type { SiteState } from '../site.ts'

export const WITHDRAWALS = {
  /** Refuses each later `vm-create`, `vm-restore` or `vm-failover` whose origin has this id. Earlier ones stand. */
  'origin-withdraw': siteRow({ id: ulid })({
    level: OWNED_FACTS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { id }) {
      state.withdrawn = [...new Set(state.withdrawn).add(id)].slice(-WITHDRAWALS_KEPT)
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
