/**
 * Decides whether a VM whose copy is in sync may be armed, which it may only while a takeover is really possible. The
 * code is pure.
 */
import { ARM_AFTER_MS, LEASE_DISARM_MS } from '../../../../protocols/limits.ts'
import { firstDefined } from '../../../base/collections.ts'

export type Conditions = {
  readonly isAutomatic: boolean
  readonly isStopping: boolean
  readonly isStandbyStopping: boolean
  readonly isMoving: boolean
  readonly standby: string
  /**
   * The reason why the VM's host is unavailable, as a phrase that follows the host's name. `whyStandbyAway` is the same
   * for the standby.
   */
  readonly whyHostAway: string | undefined
  readonly whyStandbyAway: string | undefined
  readonly hasRoom: boolean
  readonly whyRuledOut?: string | undefined
  readonly whyUnprepared?: string | undefined
  readonly whyNoMajority: string | undefined
  /** The time since the standby last confirmed a renewal of the VM's lease. */
  readonly silentMs: number
}

export const SOON = `it is armed after ${ARM_AFTER_MS / 1_000} s without a fault`

/** The reasons against arming a VM. The first reason that applies is reported. */
const OBSTACLES: readonly ((c: Conditions) => string | false | undefined)[] = [
  (c) => !c.isAutomatic && 'its failover is not automatic',
  (c) => c.isStopping && 'the peer of its host is stopping',
  (c) => c.isStandbyStopping && `the peer of ${c.standby} is stopping`,
  (c) => c.isMoving && 'it is being moved',
  (c) => c.whyHostAway && `its host ${c.whyHostAway}`,
  (c) => c.whyStandbyAway && `${c.standby} ${c.whyStandbyAway}`,
  (c) => c.whyRuledOut && `${c.standby} ${c.whyRuledOut}`,
  (c) => !c.hasRoom && `${c.standby} has no room to run it`,
  (c) => c.whyNoMajority,
  (c) => c.whyUnprepared && `${c.standby} ${c.whyUnprepared}`,
  (c) => c.silentMs >= LEASE_DISARM_MS && `${c.standby} does not renew its lease`,
]

export const whyNotArmed = (conditions: Conditions): string | undefined =>
  firstDefined(OBSTACLES, (obstacle) => obstacle(conditions) || undefined)
