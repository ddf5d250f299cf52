/** What guests can have on the hosts of this site. Hosts publish it with their samples; one that was just started is asked. */
import { MACHINE_LAYOUT_THREE } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, ok } from '../../../protocols/outcome.ts'
import type { Abilities } from '../../../protocols/telemetry/messages.ts'
import { all } from '../../base/tasks.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { Rules } from '../../vm/placement-rules.ts'
import { measureRoundTrips } from './round-trips.ts'
import { suspending } from '../../toolkit/old/bridge.ts'

/** An operator waits for it. */
const ANSWER_MS = 1_000

/** `done` gets the answers of hosts whose samples have not arrived yet. One that does not answer is of an older version. */
export function learnAbilitiesCb(
  context: Context,
  done: (learnt: ReadonlyMap<PeerId, Abilities | undefined>) => void,
): void {
  const { agreement, rpc, config, observation, ports } = context
  const learnt = new Map<PeerId, Abilities | undefined>()
  const connected = new Set([
    config.identity.peer,
    ...ports.transport.connected().filter((peer) => observation.liveness.reaches(peer)),
  ])
  const unheard = Object.keys(agreement.site.state.hosts).filter(
    (host) => connected.has(host) && observation.sample(host) === undefined,
  )
  const ask = (host: PeerId, asked: (nothing: void) => void): void => {
    const answered: Done<Answer<'host.abilities'>> = (outcome) => {
      if (outcome.ok) learnt.set(host, outcome.value.abilities as Abilities | undefined)
      asked()
    }
    rpc.call(host, 'host.abilities', {}, answered, { timeoutMs: ANSWER_MS })
  }
  all(unheard, ask, () => done(learnt))
}

/** The same, with the round trips that the rules of a VM name. */
export const learnHostsCb = (
  context: Context,
  rules: Rules | undefined,
  done: Parameters<typeof learnAbilitiesCb>[1],
): void => measureRoundTrips(context, rules, () => learnAbilitiesCb(context, done))

/** The newest layout that all peers of the mesh know, so that a VM can move to any of them. */
export const latestLayout = ({ agreement }: Context): 2 | 3 =>
  agreement.mesh.level >= MACHINE_LAYOUT_THREE ? 3 : 2

export const HOST_ABILITIES = {
  'host.abilities'(context, { done }) {
    const abilities = context.ports.drivers.abilities()
    done(ok({ ...(abilities && { abilities }), latest: latestLayout(context) }))
  },
} satisfies HandlersCb

export const learnAbilities = suspending(learnAbilitiesCb)

export const learnHosts = suspending(learnHostsCb)
