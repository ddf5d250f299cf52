/** Asks all peers that this one is connected to the same question, this one included. */
import type { PeerId } from '../../protocols/ids.ts'
import type { Context } from './context.ts'
import { uniqueNameOf } from './lookup.ts'

export type Answers = {
  readonly answers: ReadonlyMap<PeerId, unknown>
  /** Names of peers that did not answer, in order; with the site where a name repeats. */
  readonly missing: readonly string[]
}

/** `only`: one peer instead. Each request has its own timeout, so `done` is always called. */
export function askPeers(
  context: Context,
  method: string,
  params: object,
  only: PeerId | undefined,
  done: (answers: Answers) => void,
): void {
  const { agreement, asking, config, ports } = context
  const { peer: self } = config.identity
  const connected = new Set([self, ...ports.transport.connected()])
  const wanted =
    only === undefined ? [...new Set([self, ...Object.keys(agreement.mesh.state.peers)])] : [only]
  const answers = new Map<PeerId, unknown>()
  const missing = wanted.filter((peer) => !connected.has(peer))
  const asked = wanted.filter((peer) => connected.has(peer))
  let left = asked.length
  const end = (): void =>
    done({ answers, missing: missing.map((peer) => uniqueNameOf(context, peer)).toSorted() })
  if (left === 0) return end()
  for (const peer of asked)
    asking.there(peer, method, params, (outcome) => {
      if (outcome.ok) answers.set(peer, outcome.value)
      else missing.push(peer)
      if (--left === 0) end()
    })
}
