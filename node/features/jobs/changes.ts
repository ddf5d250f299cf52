/** Handles `changes.wait`, with which a command waits between two looks at a job or a VM (node/cli/waits/wait.ts). */
import { must } from '../../../protocols/outcome.ts'
import { passTo, withParams } from '../../toolkit/forwarding.ts'
import { findPeer } from '../../toolkit/lookup.ts'
import type { Handlers } from './context.ts'

/** The time that a request may take to another peer and back. */
const ROUND_TRIP_MS = 1_000

export const CHANGES = {
  *'changes.wait'(context, call) {
    const { changes, config } = context
    const { after, limitMs, peer: name } = call.params
    const peer = name === undefined ? config.identity.peer : must(findPeer(context, name)).id
    if (peer !== config.identity.peer)
      yield* passTo(context, peer, withParams(call, { peer: undefined }), limitMs + ROUND_TRIP_MS)
    if (after === changes.count) yield* changes.next(limitMs)
    return { count: changes.count }
  },
} satisfies Handlers
