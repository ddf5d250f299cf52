/**
 * Finds the events that a client has not seen, using the client's position in each journal. This peer reads its own
 * journal and its copies, and asks other peers for the journals of other sites. Events of a site that was cut off are
 * therefore still delivered once the site is back.
 */
import type { PeerId } from '../../../../protocols/ids.ts'
import { NEWS_SENT_MAX, RECENT_EVENTS_MAX } from '../../../../protocols/limits.ts'
import type { News as JournalNews } from '../../../base/events/event-history.ts'
import {
  afterTime,
  atEnd,
  isSame,
  journalKey,
  laterOf,
  OTHERS,
  parsePositions,
  type Position,
  type Positions,
  printPositions,
} from '../../../base/events/positions.ts'
import { merged, type PeerEvent } from '../../../base/events/recent-events.ts'
import { attempt, parallel, type Routine } from '../../../base/routine.ts'
import type { Answer, Params } from '../../../rpc/operations.ts'
import { type EventView, newsView } from '../../../rpc/views.ts'
import { ask } from '../../../toolkit/ask.ts'
import { matcher } from './list.ts'
import { sourcesOf, WAIT_MS } from './sources.ts'
import { showEvent } from './view.ts'
import type { Context, Handlers } from '../context.ts'

/**
 * The delay above which an event is marked as late. Smaller delays are normal, because copying takes some seconds and
 * clocks differ.
 */
const LATE_MS = 60_000

export type NewsQuery = Omit<Params<'events'>, 'after' | 'since' | 'limit'>
export type News = JournalNews<EventView>

export const EVENT_NEWS = {
  /** Returns the events after the given positions. Without positions, it returns the current ends of the journals. */
  *'events.news'(context, { hops, params }) {
    const { limit, positions: text, ...query } = params
    const known = text === undefined ? undefined : parsePositions(text)
    // A request from another peer covers only the journals for which it gives positions.
    if (hops > 0) {
      const positions = known ?? new Map<string, Position>()
      const only = new Set(positions.keys())
      const terms = { limit: Math.min(limit, NEWS_SENT_MAX), only }
      return asAnswer(yield* newsHere(context, query, positions, terms))
    }
    const own = yield* newsHere(context, query, known ?? positionsNow(context), { limit })
    if (!query.whole) return asAnswer(own)
    const others = yield* newsElsewhere(context, query, own.positions)
    return asAnswer({
      events: merged([own.events, others.events], timeOf),
      positions: new Map([...own.positions, ...others.positions]),
      isWhole: own.isWhole && others.isWhole,
    })
  },
} satisfies Handlers

const asAnswer = ({ events, isWhole, positions }: News): Answer<'events.news'> => ({
  events: [...events],
  positions: printPositions(positions),
  whole: isWhole,
})

export function* newsHere(
  context: Context,
  query: NewsQuery,
  positions: Positions,
  terms: { readonly limit: number; readonly only?: ReadonlySet<string> },
): Routine<News> {
  const news = yield* context.history.news(positions, { ...terms, wanted: matcher(context, query).matches })
  return { ...news, events: news.events.map((event) => showNews(context, event)) }
}

const timeOf = ({ at }: EventView): number => Date.parse(at)

function showNews(context: Context, event: PeerEvent): EventView {
  const lateMs = context.ports.clock.wallMs() - event.entry.atMs
  return {
    ...showEvent(context, event),
    ...(lateMs > LATE_MS && { lateSeconds: Math.round(lateMs / 1_000) }),
  }
}

/**
 * Asks other peers for the new events of journals that this peer lacks, or whose local copy may be outdated.
 * `positions` in the result has only the positions that changed.
 */
export function* newsElsewhere(context: Context, query: NewsQuery, positions: Positions): Routine<News> {
  const { config, history, ports } = context
  const connected = new Set(ports.transport.connected())
  const copied = new Set(history.copied())
  const isHere = (peer: PeerId): boolean =>
    peer === config.identity.peer || (copied.has(peer) && connected.has(peer))
  const { peers } = context.agreement.mesh.state
  const { ofPeer } = matcher(context, query)
  const sources = sourcesOf(context, (peer) => peers[peer] !== undefined && ofPeer(peer), isHere)
  const lists: EventView[][] = []
  const next = new Map<string, Position>()
  let isWhole = true
  yield* parallel(sources, function* ([source, owners]) {
    const asked = new Map(
      owners.map((peer) => {
        const key = journalKey(peer)
        return [key, positions.get(key) ?? positions.get(OTHERS) ?? atEnd]
      }),
    )
    const params = { ...query, limit: RECENT_EVENTS_MAX, whole: false, positions: printPositions(asked) }
    const outcome = yield* attempt(ask(context, source, 'events.news', params, { timeoutMs: WAIT_MS }))
    const answer = outcome.ok ? newsView.safeParse(outcome.value).data : undefined
    const found = answer && parsePositions(answer.positions)
    if (answer === undefined || found === undefined) return
    lists.push(answer.events)
    isWhole &&= answer.whole
    for (const [key, position] of found) {
      const before = asked.get(key)
      if (before === undefined || isSame(position, before)) continue
      next.set(key, laterOf(next.get(key) ?? position, position))
    }
  })
  // Duplicates are removed, because two peers that store the same journal report the same events.
  const events = new Map(merged(lists, timeOf).map((event) => [event.id, event]))
  return { events: [...events.values()], positions: next, isWhole }
}

/**
 * Returns the positions at the current ends of the journals. The position for an unreachable peer is the last contact,
 * so that its later events arrive when it reconnects.
 */
export function positionsNow({ agreement, observation, ports }: Context): Positions {
  const nowMs = ports.clock.wallMs()
  return new Map([
    [OTHERS, afterTime(nowMs)],
    ...Object.keys(agreement.mesh.state.peers).map((peer) => {
      const sinceMs = observation.liveness.silent.get(peer)
      return [journalKey(peer), sinceMs === undefined ? atEnd : afterTime(sinceMs)] as const
    }),
  ])
}
