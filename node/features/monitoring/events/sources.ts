/**
 * Events that this peer has neither in its journal nor in a copy. For each site that it lacks, one of its peers is asked, which has the journals of
 * its site. For peers of which none is connected, those peers are asked that keep their journals.
 */
import { z } from 'zod'
import type { PeerId } from '../../../../protocols/ids.ts'
import { EVENT_SOURCES_MAX } from '../../../../protocols/limits.ts'
import type { Done } from '../../../../protocols/outcome.ts'
import { all } from '../../../base/tasks.ts'
import { byWeight } from '../../../base/events/journal-copying.ts'
import type { Context } from '../../../toolkit/context.ts'
import type { Params } from '../../../rpc/operations.ts'
import { type EventView, eventView } from '../../../rpc/views.ts'
import { allAdmitted } from '../../../state/mesh-index.ts'

/** Two round trips over a slow link, and an answer of 200 KB at 2 Mbit/s. */
export const WAIT_MS = 3_000
/** Which a journal goes to first: the first may have been unreachable for the peer. */
const KEEPERS_ASKED = 2

/** @param isWanted Whether the events of a peer are asked for. */
export function askOthers(
  context: Context,
  query: Params<'events'>,
  isWanted: (peer: PeerId) => boolean,
  done: (events: EventView[]) => void,
): void {
  const here = new Set([context.config.identity.peer, ...context.history.copied()])
  const peers = [...sourcesOf(context, isWanted, (peer) => here.has(peer)).keys()]
  const ask = (peer: PeerId, answered: Done<unknown>): void =>
    context.rpc.call(peer, 'events', { ...query, whole: false }, answered, { timeoutMs: WAIT_MS })
  all(peers, ask, (outcomes) =>
    done(outcomes.flatMap((each) => (each.ok && z.array(eventView).safeParse(each.value).data) || [])),
  )
}

/** Whom to ask, and for the journals of which peers. `isHere`: whether this peer has the newest events of a peer. */
export function sourcesOf(
  context: Pick<Context, 'agreement' | 'config' | 'observation'>,
  isWanted: (peer: PeerId) => boolean,
  isHere: (peer: PeerId) => boolean,
): Map<PeerId, PeerId[]> {
  const { agreement, config, observation } = context
  const { peers, removed = {} } = agreement.mesh.state
  const connected = observation.liveness.reached()
  const asked = new Map<PeerId, PeerId[]>()
  const ask = (peer: PeerId, owner: PeerId): void => void asked.set(peer, [...(asked.get(peer) ?? []), owner])
  for (const [id, { site }] of Object.entries({ ...removed, ...peers })) {
    if (isHere(id) || !isWanted(id)) continue
    const near = connected.filter((peer) => peers[peer]?.site === site)
    const isOwnSite = site === config.identity.site
    if (near.length > 0 && !isOwnSite) {
      const known = near.find((peer) => asked.has(peer))
      if (known !== undefined || asked.size < EVENT_SOURCES_MAX)
        ask(known ?? (near.includes(id) ? id : (near[0] ?? id)), id)
    } else if (asked.size >= EVENT_SOURCES_MAX) continue
    else if (connected.includes(id)) ask(id, id)
    else
      for (const peer of byWeight(id, [...near, ...farKeepersOf(context, site)]).slice(0, KEEPERS_ASKED))
        ask(peer, id)
  }
  return asked
}

/** The reachable peers of which one keeps each journal of a site outside it: metered ones only if there are no others. */
export function farKeepersOf(
  { agreement, observation }: Pick<Context, 'agreement' | 'observation'>,
  site: string,
): PeerId[] {
  const far = allAdmitted(agreement.mesh.state.peers).filter(
    (each) =>
      each.site !== site &&
      observation.liveness.reaches(each.peer) &&
      agreement.mesh.state.peers[each.peer]?.sleep === undefined,
  )
  const free = far.filter(({ metered }) => !metered)
  return (free.length > 0 ? free : far).map(({ peer }) => peer)
}
