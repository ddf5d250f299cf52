/**
 * Streams events to a client. Events of local journals are sent at once, and other journals are polled every OTHERS_MS.
 * Each event carries a resume position, so that a client that reconnects misses no event and gets none twice.
 */
import type { Outcome } from '../../../../protocols/outcome.ts'
import { journalKey, positionIn, type Positions, printPositions } from '../../../base/events/positions.ts'
import { type Routine, sleep, suspend } from '../../../base/routine.ts'
import type { Params } from '../../../rpc/operations.ts'
import type { EventView } from '../../../rpc/views.ts'
import { findPeer, findVm } from '../../../toolkit/lookup.ts'
import { matcher, positionsAfter } from './list.ts'
import { type News, newsElsewhere, newsHere, positionsNow } from './since.ts'
import type { Context } from '../context.ts'

/** The polling interval for the journals of other sites, which are not copied to this peer. */
const OTHERS_MS = 10_000

/**
 * Calls `follower` for each new event until the returned function is called. A bug ends only this stream, and calls
 * `onFailure`.
 *
 * @throws GodwitError for a peer, site or VM that is not known.
 */
export function followEvents(
  context: Context,
  params: Params<'events'>,
  follower: (event: EventView, position: string) => void,
  onFailure: () => void = () => {},
): () => void {
  const { after, limit, since: _, ...typed } = params
  matcher(context, typed)
  const query = { ...typed, ...idsOf(context, typed) }
  const runner = context.bugs.runner('a stream of events')
  let positions = positionsNow(context)
  let unfollow = (): void => {}

  const stop = (): void => {
    runner.stop()
    unfollow()
  }
  const endOnFailure = runner.guard((outcome: Outcome<void>) => {
    if (outcome.ok) return
    stop()
    onFailure()
  })
  runner.run(start(), endOnFailure)
  return stop

  function* start(): Routine {
    if (after !== undefined) positions = yield* positionsAfter(context, after)
    runner.run(followHere(), endOnFailure)
    if (query.whole) runner.run(pollElsewhere(), endOnFailure)
  }

  function* followHere(): Routine {
    let hasNews = false
    let wake = (): void => {}
    unfollow = context.history.follow(() => {
      hasNews = true
      wake()
    })
    for (;;) {
      hasNews = false
      const before = positions
      const news = yield* newsHere(context, query, before, { limit })
      deliver(before, news)
      if (hasNews || !news.isWhole) yield* sleep(0)
      else yield* suspend((resume) => (wake = resume))
    }
  }

  function* pollElsewhere(): Routine {
    for (;;) {
      const before = positions
      const news = yield* newsElsewhere(context, query, before)
      deliver(before, news)
      yield* sleep(news.isWhole ? OTHERS_MS : 0)
    }
  }

  /**
   * Passes new events to the follower. A journal may be read locally and at another peer at the same time, and only the
   * first answer counts.
   */
  function deliver(before: Positions, news: News): void {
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
}

/**
 * Resolves the names of the VM and the peer to ids, so that a stream stays with them if another VM or peer later gets
 * the same name.
 */
function idsOf(
  context: Context,
  typed: Pick<Params<'events'>, 'peer' | 'vm'>,
): { peer?: string; vm?: string } {
  const peer = typed.peer === undefined ? undefined : findPeer(context, typed.peer)
  const vm = typed.vm === undefined ? undefined : findVm(context, typed.vm)
  return { ...(peer?.ok && { peer: peer.value.id }), ...(vm?.ok && { vm: vm.value.id }) }
}
