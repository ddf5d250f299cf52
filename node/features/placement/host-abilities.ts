/**
 * Learns which features the hosts of this site can offer to guests (their abilities). Hosts publish them with their
 * samples, and a host that has just started is asked directly.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import type { Abilities } from '../../../protocols/telemetry/messages.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import { ask } from '../../toolkit/ask.ts'
import type { Rules } from '../../vm/placement-rules.ts'
import { measureRoundTrips } from './round-trips.ts'
import { LATEST_LAYOUT } from '../../placement/new-machine.ts'
import type { Context, Handlers } from './context.ts'

/** The timeout for a host's answer, which is short because an operator waits. */
const ANSWER_MS = 1_000

export type AbilitiesByHost = ReadonlyMap<PeerId, Abilities | undefined>

/**
 * Asks the connected hosts whose samples have not arrived yet for their abilities. A host that does not answer is
 * left out of the result.
 * @param needsBridge Whether hosts that deny a bridge are asked too. An operator may have allowed it a moment ago.
 */
export function* learnAbilities(context: Context, needsBridge = false): Routine<AbilitiesByHost> {
  const { agreement, config, observation, ports } = context
  const learnt = new Map<PeerId, Abilities | undefined>()
  const connected = new Set([
    config.identity.peer,
    ...ports.transport.connected().filter((peer) => observation.liveness.reaches(peer)),
  ])
  const unheard = Object.keys(agreement.site.state.hosts).filter((host) => {
    const sample = observation.sample(host)?.sample
    return (
      connected.has(host) &&
      (sample === undefined || (needsBridge && sample.abilities?.deniedBridges !== undefined))
    )
  })
  yield* parallel(unheard, function* (host) {
    const answer = yield* attempt(ask(context, host, 'host.abilities', {}, { timeoutMs: ANSWER_MS }))
    if (answer.ok) learnt.set(host, answer.value.abilities as Abilities | undefined)
  })
  return learnt
}

/** Like `learnAbilities`, but first measures the round trips that the rules of a VM name. */
export function* learnHosts(
  context: Context,
  rules: Rules | undefined,
  needsBridge = false,
): Routine<AbilitiesByHost> {
  yield* measureRoundTrips(context, rules)
  return yield* learnAbilities(context, needsBridge)
}

export const HOST_ABILITIES = {
  'host.abilities'(context) {
    const abilities = context.ports.drivers.abilities()
    return { ...(abilities && { abilities }), latest: LATEST_LAYOUT }
  },
} satisfies Handlers
