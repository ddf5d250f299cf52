/** Asks all peers that this one is connected to the same question, this one included. */
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed } from '../../../protocols/outcome.ts'
import { all } from '../../base/tasks.ts'
import type { Answer, Asked, RequestName } from '../../rpc/operations.ts'
import type { Context } from '../context.ts'
import { uniqueNameOf } from '../lookup.ts'

type Answers<A> = {
  readonly answers: ReadonlyMap<PeerId, A>
  /** Names of peers that did not answer, in order; with the site where a name repeats. */
  readonly missing: readonly string[]
}

/** `only`: one peer instead. Each request has its own timeout, so `done` is always called. */
export function askPeers<M extends RequestName>(
  context: Context,
  method: M,
  params: Asked<M>,
  only: PeerId | undefined,
  done: (answers: Answers<Answer<M>>) => void,
): void {
  const { rpc, config } = context
  const { peer: self } = config.identity
  const connected = new Set([self, ...context.observation.liveness.reached()])
  const wanted =
    only === undefined
      ? [...new Set([self, ...context.observation.liveness.awake()])]
      : [only].filter((peer) => !context.observation.liveness.isAsleep(peer))
  const ask = (peer: PeerId, answered: Done<Answer<M>>): void =>
    connected.has(peer)
      ? rpc.call(peer, method, params, answered)
      : answered(failed({ code: 'PEER_UNREACHABLE', peer, afterMs: 0 }))
  all(wanted, ask, (outcomes) => {
    const answers = new Map(
      outcomes.flatMap((each, at) => (each.ok ? [[wanted[at] as PeerId, each.value]] : [])),
    )
    const missing = wanted.filter((peer) => !answers.has(peer)).map((peer) => uniqueNameOf(context, peer))
    done({ answers, missing: missing.toSorted() })
  })
}
