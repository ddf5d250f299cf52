/** Finds the events that match an operator's filters, for `godwit events` and the event stream of the status endpoint. */
import { compareDates } from '../../../../protocols/dates.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import { parsePositions, type Positions } from '../../../base/events/positions.ts'
import type { PeerEvent } from '../../../base/events/recent-events.ts'
import type { Routine } from '../../../base/routine.ts'
import type { Params } from '../../../rpc/operations.ts'
import { EVENT_LEVELS, type EventView } from '../../../rpc/views.ts'
import { siteNamed } from '../../../state/mesh.ts'
import { findPeer, findVm, homeNameOf, reportedVms, splitName } from '../../../toolkit/lookup.ts'
import { askOthers } from './sources.ts'
import { levelOf, showEvent } from './view.ts'
import type { Context, Handlers } from '../context.ts'

type Query = Params<'events'>

/**
 * The limit for the events in an answer to another peer. It is half of what an answer may hold, because texts may need
 * escaping.
 */
const ANSWER_LENGTH_MAX = 200 * 1024

export const EVENT_LIST = {
  /** Returns the newest events, or with `after` the oldest events that follow that position. */
  *events(context, { params, hops }) {
    const { after, limit, since, whole } = params
    const { matches, ofPeer } = matcher(context, params)
    const show = (events: readonly PeerEvent[]): EventView[] =>
      events.map((event) => showEvent(context, event))
    if (after !== undefined) {
      const positions = yield* positionsAfter(context, after)
      const news = yield* context.history.news(positions, { limit, wanted: matches })
      return show(news.events)
    }
    const sinceMs = since === undefined ? 0 : Date.parse(since)
    const nowMs = context.observation.time().latestMs
    const own = show(
      yield* context.history.find({ key: keyOf(params), limit, nowMs, sinceMs, wanted: matches }),
    )
    if (hops > 0) return withinAnswer(own)
    if (!whole) return own
    // The VM's name is resolved to its id here, because at another site the same name may mean another VM.
    const vm = params.vm === undefined ? undefined : findVm(context, params.vm)
    const others = yield* askOthers(
      context,
      vm?.ok === true ? { ...params, vm: vm.value.id } : params,
      ofPeer,
    )
    // The events from other peers and from the local journals are merged by event id, because the local copy of a
    // journal may lack events that the journal's own peer has reported.
    const once = new Map([...others, ...own].map((event) => [event.id, event]))
    return [...once.values()]
      .toSorted((a, b) => compareDates(Date.parse(a.at), Date.parse(b.at), nowMs))
      .slice(-limit)
  },
} satisfies Handlers

/** @param after Serialized journal positions, or the id of the last event that the client has seen. */
export function* positionsAfter({ history }: Context, after: string): Routine<Positions> {
  return parsePositions(after) ?? (yield* history.positionsAfter(after))
}

const keyOf = ({ level, peer, site, vm }: Query): string => JSON.stringify([level, peer, site, vm])

/** Returns the newest events that fit into one answer. */
function withinAnswer(events: readonly EventView[]): EventView[] {
  let length = 0
  const first = events.findLastIndex((event) => (length += JSON.stringify(event).length) > ANSWER_LENGTH_MAX)
  return events.slice(first + 1)
}

type Matcher = {
  readonly matches: (event: PeerEvent) => boolean
  readonly ofPeer: (peer: PeerId) => boolean
}

/** @throws GodwitError NOT_FOUND or AMBIGUOUS */
export function matcher(
  context: Context,
  { level, peer, site, vm }: Pick<Query, 'level' | 'peer' | 'site' | 'vm'>,
): Matcher {
  const lowest = EVENT_LEVELS.indexOf(level)
  const isPeer = peer === undefined ? undefined : peersNamed(context, peer)
  const isSite = site === undefined ? undefined : peersAt(context, site)
  const isVm = vm === undefined ? undefined : aboutVm(context, vm)
  const ofPeer = (from: PeerId): boolean => isPeer?.(from) !== false && isSite?.(from) !== false
  return {
    ofPeer,
    matches: ({ peer: from, entry }) =>
      EVENT_LEVELS.indexOf(levelOf(entry)) >= lowest &&
      ofPeer(from) &&
      isVm?.({ peer: from, entry }) !== false,
  }
}

/** Returns a predicate for the named peer, which may also be a removed peer. */
function peersNamed(context: Context, typed: string): (peer: PeerId) => boolean {
  const found = findPeer(context, typed)
  if (found.ok) return (peer) => peer === found.value.id
  const { removed = {} } = context.agreement.mesh.state
  const gone = new Set(Object.keys(removed).filter((id) => id === typed || removed[id]?.name === typed))
  if (found.failure.code !== 'NOT_FOUND' || gone.size === 0) return refuse(found.failure)
  return (peer) => gone.has(peer)
}

function peersAt(context: Context, typed: string): (peer: PeerId) => boolean {
  const { state } = context.agreement.mesh
  const site = siteNamed(state, typed)?.id ?? state.sites[typed]?.id
  if (site === undefined) return refuse({ code: 'NOT_FOUND', what: 'site', name: typed })
  return (peer) => (state.peers[peer] ?? state.removed?.[peer])?.site === site
}

/**
 * Returns a predicate for the events about a VM. The events of a VM that is not known any more are matched by its
 * former name.
 */
function aboutVm(context: Context, typed: string): (event: Pick<PeerEvent, 'entry' | 'peer'>) => boolean {
  const found = findVm(context, typed)
  if (!found.ok && found.failure.code !== 'NOT_FOUND') return refuse(found.failure)
  const { name, site } = found.ok ? found.value : splitName(typed)
  const id = found.ok ? found.value.id : name
  const namesakes = reportedVms(context).filter((vm) => vm.name === name && vm.id !== id)
  return ({ entry: { code, params = {}, subject }, peer }) => {
    const { vm } = params
    if (subject === id || vm === id) return true
    if (vm !== undefined)
      return (
        !found.ok &&
        params['name'] === name &&
        (site === undefined || site === homeNameOf(context, String(vm)))
      )
    const isMove = code === 'move-phase' || code === 'move-attempt-failed' || params['kind'] === 'move'
    const isNamed = isMove ? params['name'] === name : code === 'peer-request' && subject === name
    // Events about moves and peers' requests carry only a VM name. If the event's site has another VM of that name, the
    // event is about that other VM.
    return (
      isNamed && !namesakes.some(({ siteId }) => siteId === context.agreement.mesh.state.peers[peer]?.site)
    )
  }
}
