/** The peer's end of a gateway thread: starts it, checks that it answers, and ends it when it does not. */
import { GodwitError } from '../../protocols/errors.ts'
import { GATEWAY_SILENCE_MS } from '../../protocols/limits.ts'
import type { Handlers } from '../../storage/files/workers/thread-calls.ts'
import { Thread } from '../../storage/files/workers/thread.ts'

/**
 * The heap limit of the thread. webtorrent takes 30 MiB, and the hashes of 400,000 pieces take another 30 MiB. Buffers
 * are limited elsewhere.
 */
const HEAP_MIB = 192
/** The number of pings sent within GATEWAY_SILENCE_MS. A thread that answers none of them is ended. */
const PINGS_MAX = 4

export function startGatewayThread(handlers: Handlers): Thread {
  const file = new URL('thread.ts', import.meta.url)
  const thread = new Thread({ file, heapMiB: HEAP_MIB, handlers, errorOf: threadError })
  // A hung thread is detected by counting unanswered pings instead of time, because the peer receives no answers while
  // its own event loop is blocked either.
  let unanswered = 0
  const pings = setInterval(() => {
    if (++unanswered > PINGS_MAX) return void thread.end(threadError('it hangs'))
    void thread.calls.call('ping', undefined).then(
      () => (unanswered = 0),
      () => {},
    )
  }, GATEWAY_SILENCE_MS / PINGS_MAX).unref()
  void thread.ended.then(() => clearInterval(pings))
  return thread
}

/**
 * Makes the error for a failed thread. The thread processes external data, so its failure is not reported as a bug, and
 * the text is truncated because it may come from outside.
 */
const threadError = (why: string): GodwitError =>
  new GodwitError({
    code: 'SOURCE_REFUSED',
    source: 'the thread that talks to others',
    why: why.slice(0, 300),
  })
