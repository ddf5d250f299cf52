/**
 * Tells a follower of events as they come: of journals that this peer has at once, of others every OTHERS_MS. With each event goes where to
 * continue after it, so that a client that was disconnected misses none and gets none twice.
 */
import {
  journalKey,
  parsePositions,
  positionIn,
  type Positions,
  printPositions,
} from '../../../base/events/positions.ts'
import { Tasks } from '../../../base/tasks.ts'
import type { Context } from '../../../toolkit/context.ts'
import { matcher } from './list.ts'
import { type News, newsElsewhere, newsHere, positionsNow } from './since.ts'
import type { Params } from '../../../rpc/operations.ts'
import type { EventView } from '../../../rpc/views.ts'
import { findPeer, findVm } from '../../../toolkit/lookup.ts'

/** Journals of other sites are not copied here, so this peer polls them. */
const OTHERS_MS = 10_000

/** Until the returned function is called. @throws GodwitError for a peer, site or VM that is not known. */
export function followEvents(
  context: Context,
  params: Params<'events'>,
  follower: (event: EventView, position: string) => void,
  onFailure: () => void = () => {},
): () => void {
  const { after, limit, since: _, ...typed } = params
  matcher(context, typed)
  const query = { ...typed, ...idsOf(context, typed) }
  const { clock } = context.ports
  const tasks = new Tasks(clock)
  let positions: Positions = positionsNow(context)
  let isReading = false
  let isNew = false
  let unfollow = (): void => {}

  /** Of a journal that came here while another peer was asked for it, or the other way round, the answer that was first counts. */
  const tell = (before: Positions, news: News): void => {
    const current = new Set(
      [...news.positions.keys()].filter((key) => before.get(key) === positions.get(key)),
    )
    for (const event of news.events) {
      const key = journalKey(event.peerId)
      if (!current.has(key)) continue
      positions = new Map(positions).set(key, positionIn(event.id))
      follower(event, printPositions(positions))
    }
    positions = new Map([...positions, ...[...news.positions].filter(([key]) => current.has(key))])
  }
  const look = (): void => {
    isNew = true
    if (isReading || tasks.isStopped) return
    isReading = true
    isNew = false
    const before = positions
    newsHere(context, query, before, { limit }, (news) => {
      isReading = false
      if (tasks.isStopped) return
      tell(before, news)
      if (isNew || !news.isWhole) tasks.after(0, look)
    })
  }
  const lookElsewhere = (): void => {
    const before = positions
    newsElsewhere(context, query, before, (news) => {
      if (tasks.isStopped) return
      tell(before, news)
      tasks.after(news.isWhole ? OTHERS_MS : 0, lookElsewhere)
    })
  }
  const begin = (from: Positions): void => {
    if (tasks.isStopped) return
    positions = from
    unfollow = context.history.follow(look)
    look()
    if (query.whole) lookElsewhere()
  }
  const known = after === undefined ? positions : parsePositions(after)
  const stop = (): void => {
    tasks.stop()
    unfollow()
  }
  const fail = (): void => {
    stop()
    onFailure()
  }
  context.bugs.contain('a stream of events', fail, () => {
    if (known === undefined) context.history.positionsAfter(after ?? '', begin)
    else begin(known)
  })
  return stop
}

/** A stream stays with the VM and the peer that its names meant at its start, also when namesakes appear. */
function idsOf(
  context: Context,
  typed: Pick<Params<'events'>, 'peer' | 'vm'>,
): { peer?: string; vm?: string } {
  const peer = typed.peer === undefined ? undefined : findPeer(context, typed.peer)
  const vm = typed.vm === undefined ? undefined : findVm(context, typed.vm)
  return { ...(peer?.ok && { peer: peer.value.id }), ...(vm?.ok && { vm: vm.value.id }) }
}
