/**
 * Fetches the events that are neither in this peer's journal nor in its journal copies. One peer of each such site is
 * asked, because it has all journals of its site. If no peer of a site is connected, the peers that keep copies of its
 * journals are asked.
 */
import { z } from 'zod'
import type { PeerId } from '../../../../protocols/ids.ts'
import { EVENT_SOURCES_MAX } from '../../../../protocols/limits.ts'
import { byWeight } from '../../../base/events/journal-copying.ts'
import { attempt, parallel, type Routine } from '../../../base/routine.ts'
import type { Params } from '../../../rpc/operations.ts'
import { type EventView, eventView } from '../../../rpc/views.ts'
import { ask } from '../../../toolkit/ask.ts'
import { farHoldersOf } from '../../../toolkit/journal-copies.ts'
import type { Context } from '../context.ts'

/**
 * The timeout of a request for events. It allows for two round trips over a slow link, and an answer of 200 KB at 2
 * Mbit/s.
 */
export const WAIT_MS = 3_000
/**
 * The number of a journal's possible holders that are asked. A journal is copied to the first holder, or to the second
 * if its peer could not reach the first.
 */
const HOLDERS_ASKED = 2

/** @param isWanted Whether the events of a peer are asked for. */
export function* askOthers(
  context: Context,
  query: Params<'events'>,
  isWanted: (peer: PeerId) => boolean,
): Routine<EventView[]> {
  const here = new Set([context.config.identity.peer, ...context.history.copied()])
  const peers = [...sourcesOf(context, isWanted, (peer) => here.has(peer)).keys()]
  const outcomes = yield* parallel(peers, (peer) =>
    attempt(ask(context, peer, 'events', { ...query, whole: false }, { timeoutMs: WAIT_MS })),
  )
  return outcomes.flatMap((each) => (each.ok && z.array(eventView).safeParse(each.value).data) || [])
}

/**
 * Returns the peers to ask, each with the peers whose journals it is asked for.
 * @param isHere Returns whether this peer already has the newest events of a peer.
 */
export function sourcesOf(
  context: Pick<Context, 'agreement' | 'config' | 'observation'>,
  isWanted: (peer: PeerId) => boolean,
  isHere: (peer: PeerId) => boolean,
): Map<PeerId, PeerId[]> {
  const { agreement, config, observation } = context
  const { peers, removed = {} } = agreement.mesh.state
  const connected = observation.liveness.reached()
  const asked = new Map<PeerId, PeerId[]>()
  const add = (peer: PeerId, owner: PeerId): void => void asked.set(peer, [...(asked.get(peer) ?? []), owner])
  for (const [id, { site }] of Object.entries({ ...removed, ...peers })) {
    if (isHere(id) || !isWanted(id)) continue
    const near = connected.filter((peer) => peers[peer]?.site === site)
    const isOwnSite = site === config.identity.site
    if (near.length > 0 && !isOwnSite) {
      const known = near.find((peer) => asked.has(peer))
      if (known !== undefined || asked.size < EVENT_SOURCES_MAX)
        add(known ?? (near.includes(id) ? id : (near[0] ?? id)), id)
    } else if (asked.size >= EVENT_SOURCES_MAX) continue
    else if (connected.includes(id)) add(id, id)
    else
      for (const peer of byWeight(id, [...near, ...farHoldersOf(context, site)]).slice(0, HOLDERS_ASKED))
        add(peer, id)
  }
  return asked
}
