/** The commands for a site's policy, and for the advice of its leader. */
import { PLACEMENT } from '../../../protocols/features.ts'
import { POLICY_VERSIONS_KEPT } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { optional } from '../../../protocols/shape.ts'
import { siteRow } from '../commands.ts'
import { advice, policyFields } from '../policies.ts'
import { OPERATOR, VOTER } from '../access/proposers.ts'
import { basis, whyOutdated } from '../basis.ts'

export const POLICY_COMMANDS = {
  /** Stores a new version of the site's policy. An unchanged policy makes no new version. */
  'site-policy': siteRow({ ...policyFields, basis })({
    level: PLACEMENT,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { basis: read, ...policy }) {
      const { policies = [] } = state
      const { text = '{}', version = 0 } = policies.at(-1) ?? {}
      if (text === policy.text) return ok(undefined)
      const outdated = whyOutdated('the policy', read, version)
      if (outdated !== undefined) return failed(outdated)
      state.policies = [...policies, { version: version + 1, ...policy }].slice(-POLICY_VERSIONS_KEPT)
      delete state.advice
      return ok(undefined)
    },
  }),

  'site-advice': siteRow({ advice: optional(advice) })({
    level: PLACEMENT,
    by: VOTER,
    uncommitted: 'dropped',
    apply(state, command) {
      if (command.advice === undefined) delete state.advice
      else state.advice = command.advice
      return ok(undefined)
    },
  }),
}
