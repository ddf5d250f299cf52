/** The commands for the owner's key and the escrow of a site, and for the state of its restore (../site-setup.ts). */
import { PROTECTED_SITES } from '../../../protocols/features.ts'
import { ok } from '../../../protocols/outcome.ts'
import { boolean, optional } from '../../../protocols/shape.ts'
import { OPERATOR } from '../access/proposers.ts'
import { siteRow } from '../commands.ts'
import { escrow, owner, restoreState } from '../site-setup.ts'

const OF_OPERATOR = { level: PROTECTED_SITES, by: OPERATOR, uncommitted: 'applied' } as const

export const SETUP_COMMANDS = {
  /** Names the owner's key. If `isFirst` is set, a key that another command has named meanwhile stays. */
  'site-owner': siteRow({ owner, isFirst: optional(boolean) })({
    ...OF_OPERATOR,
    apply(state, command) {
      if (command.isFirst !== true || state.owner === undefined) state.owner = command.owner
      return ok(undefined)
    },
  }),

  'site-share': siteRow({ escrow })({
    ...OF_OPERATOR,
    apply: (state, command) => ok(void (state.escrow = command.escrow)),
  }),

  'site-restore': siteRow({ restore: optional(restoreState) })({
    ...OF_OPERATOR,
    apply(state, { restore }) {
      if (restore === undefined) delete state.restore
      else state.restore = restore
      return ok(undefined)
    },
  }),
}
