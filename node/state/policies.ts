/**
 * The records for balancing in a site's log: the versions of its policy, and its leader's advice. The commands are in
 * site-commands/policies.ts.
 */
import {
  ADVICE_NOTICES_MAX,
  POLICY_LENGTH_MAX,
  REBALANCE_STEPS_MAX,
  REASON_LENGTH_MAX,
} from '../../protocols/limits.ts'
import { integer, list, number, type Of, optional, record, since, text } from '../../protocols/shape.ts'
import { wallMs } from './plans.ts'
import { OWNED_FACTS } from '../../protocols/features.ts'

const versionNumber = integer(0, 2 ** 32)
export const policyFields = {
  /** The keys of the site's placement policy that the operator has written, as JSON (node/placement/policy/schema.ts). */
  text: text(POLICY_LENGTH_MAX),
  atMs: wallMs,
  /** For a rollback, the version whose keys it restores. 0 is the default policy. */
  restores: optional(versionNumber),
}
export const policyVersion = record({ version: versionNumber, ...policyFields })

const reason = text(REASON_LENGTH_MAX, 0)
const advisedStep = record({
  kind: text(32),
  /** The id of the VM or host that the step acts on. */
  subject: text(64),
  name: text(64),
  /** The ids of a move's source and destination hosts. */
  from: optional(text(64)),
  to: optional(text(64)),
  goal: text(32),
  why: reason,
  gain: number(-Number.MAX_VALUE, Number.MAX_VALUE),
  costBytes: integer(0, 2 ** 52),
})

export const advice = record({
  /**
   * A hash of the problems behind the leader's rebalancing advice, without their figures. The leader replaces the
   * advice only when this hash changes.
   */
  causes: text(64),
  atMs: wallMs,
  steps: list(advisedStep, REBALANCE_STEPS_MAX),
  /** The reason why a policy in mode `auto` does not start the advised steps, or an empty string. */
  held: reason,
  /** The problems that the advised steps do not fix. */
  notices: list(reason, ADVICE_NOTICES_MAX),
  /** The key of each notice's problem (`problemOf` of the planner), by which the leader recognizes a repeated notice. */
  noticeKeys: since(OWNED_FACTS, optional(list(reason, ADVICE_NOTICES_MAX))),
  /** The failure of the administrator's placement program, or an empty string. */
  fault: reason,
})

export type Advice = Of<typeof advice>
export type AdvisedStep = Of<typeof advisedStep>
