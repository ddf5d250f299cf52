/** What a site's log keeps for balancing: the versions of its policy, and what its leader advises. The commands are in site-commands/policies.ts. */
import {
  ADVICE_NOTICES_MAX,
  POLICY_LENGTH_MAX,
  REBALANCE_STEPS_MAX,
  REASON_LENGTH_MAX,
} from '../../protocols/limits.ts'
import { integer, list, number, type Of, optional, record, text } from '../../protocols/shape.ts'
import { wallMs } from './plans.ts'

const versionNumber = integer(0, 2 ** 32)
export const policyFields = {
  /** JSON of the keys that were written (node/placement/policy/schema.ts). */
  text: text(POLICY_LENGTH_MAX),
  atMs: wallMs,
  /** Of a rollback: the version whose keys it has. 0 is the default policy. */
  restores: optional(versionNumber),
}
export const policyVersion = record({ version: versionNumber, ...policyFields })

const reason = text(REASON_LENGTH_MAX, 0)
const advisedStep = record({
  kind: text(32),
  /** The id of a VM or a host, and its name. */
  subject: text(64),
  name: text(64),
  /** Ids of the hosts of a move. */
  from: optional(text(64)),
  to: optional(text(64)),
  goal: text(32),
  why: reason,
  gain: number(-Number.MAX_VALUE, Number.MAX_VALUE),
  costBytes: integer(0, 2 ** 52),
})

export const advice = record({
  /** A digest of its causes, without their figures. The leader replaces the advice only when that changes. */
  causes: text(64),
  atMs: wallMs,
  steps: list(advisedStep, REBALANCE_STEPS_MAX),
  /** Why mode `auto` does not start the steps; else empty. */
  held: reason,
  /** What the steps do not mend. */
  notices: list(reason, ADVICE_NOTICES_MAX),
  /** How the administrator's program has failed; else empty. */
  fault: reason,
})

export type Advice = Of<typeof advice>
export type AdvisedStep = Of<typeof advisedStep>
