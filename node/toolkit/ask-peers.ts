/**
 * Sends the same request to all reachable peers, including this peer. A site with limited rights asks other sites only
 * about its own log.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { attempt, parallel, type Routine } from '../base/routine.ts'
import type { Answer, Asked, RequestName } from '../rpc/operations.ts'
import { ask } from './ask.ts'
import type { Context } from './context.ts'
import { seesPeer } from './own-rights.ts'
import { uniqueNameOf } from './lookup.ts'

type Answers<A> = {
  readonly answers: ReadonlyMap<PeerId, A>
  /** The sorted names of the peers that did not answer, with the site where a name is ambiguous. */
  readonly missing: readonly string[]
}

/**
 * Asks the peers in parallel and collects their answers. It never fails, and each request has its own timeout.
 *
 * @param only If given, only this one peer is asked.
 */
export function* askPeers<M extends RequestName>(
  context: Context,
  method: M,
  params: Asked<M>,
  only?: PeerId,
): Routine<Answers<Answer<M>>> {
  const { liveness } = context.observation
  const { peer: self } = context.config.identity
  const connected = new Set([self, ...liveness.reached()])
  const wanted =
    only === undefined
      ? [...new Set([self, ...liveness.awake()])].filter(
          (peer) => method === 'raft.kept' || seesPeer(context, peer),
        )
      : [only].filter((peer) => !liveness.isAsleep(peer))
  const asked = wanted.filter((peer) => connected.has(peer))
  const outcomes = yield* parallel(asked, (peer) => attempt(ask(context, peer, method, params)))
  const answers = new Map(
    outcomes.flatMap((each, at) => (each.ok ? [[asked[at] as PeerId, each.value]] : [])),
  )
  const missing = wanted.filter((peer) => !answers.has(peer)).map((peer) => uniqueNameOf(context, peer))
  return { answers, missing: missing.toSorted() }
}
