/**
 * Decides whether a VM whose copy is in sync may be armed for automatic takeover by its standby, which it may only
 * while a takeover is really possible. The code is pure.
 */
import { ARM_AFTER_MS, LEASE_DISARM_MS } from '../../../../protocols/limits.ts'
import { firstDefined } from '../../../base/collections.ts'
import { atHost, because, type Reason } from '../../../../protocols/causes.ts'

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
  readonly whyHostAway: Reason | undefined
  readonly whyStandbyAway: Reason | undefined
  readonly hasRoom: boolean
  readonly whyRuledOut?: Reason | undefined
  readonly whyUnprepared?: Reason | undefined
  readonly whyNoMajority: Reason | undefined
  /** The time since the standby last confirmed a renewal of the VM's lease. */
  readonly silentMs: number
}

export const SOON = because('temporary', `it is armed after ${ARM_AFTER_MS / 1_000} s without a fault`)

/** The reasons against arming a VM for automatic takeover by its standby. The first reason that applies is reported. */
const OBSTACLES: readonly ((c: Conditions) => Reason | false | undefined)[] = [
  (c) => !c.isAutomatic && because('other', 'its failover is not automatic'),
  (c) => c.isStopping && because('temporary', 'the peer of its host is stopping'),
  (c) => c.isStandbyStopping && because('temporary', `the peer of ${c.standby} is stopping`),
  (c) => c.isMoving && because('temporary', 'it is being moved'),
  (c) => c.whyHostAway && because(c.whyHostAway.cause, `its host ${c.whyHostAway.why}`),
  (c) => c.whyStandbyAway && atHost(c.standby, c.whyStandbyAway),
  (c) => c.whyRuledOut && atHost(c.standby, c.whyRuledOut),
  (c) => !c.hasRoom && because('no-room', `${c.standby} has no room to run it`),
  (c) => c.whyNoMajority,
  (c) => c.whyUnprepared && atHost(c.standby, c.whyUnprepared),
  (c) => c.silentMs >= LEASE_DISARM_MS && because('temporary', `${c.standby} does not renew its lease`),
]

export const whyNotArmed = (conditions: Conditions): Reason | undefined =>
  firstDefined(OBSTACLES, (obstacle) => obstacle(conditions) || undefined)
