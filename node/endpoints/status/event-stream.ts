/**
 * Streams events as server-sent events. An event's id is the position in all journals from which to continue
 * (node/base/events/positions.ts), so a disconnected browser resumes after the last event that it received. At most
 * FOLLOWER_EVENTS_MAX events are queued for a client that does not read. Then its stream ends, and it has to resume.
 */
import { EVENT_FOLLOWERS_MAX, FOLLOWER_EVENTS_MAX } from '../../../protocols/limits.ts'
import type { EventView } from '../../rpc/views.ts'
import { jsonText } from '../../base/text.ts'

/**
 * The interval of the keep-alive comments, by which the server notices that a client is gone. It is shorter than the
 * server's idle timeout.
 */
const BEAT_MS = 5_000
/** The time that a browser is told to wait before it reconnects. */
const RETRY_MS = 2_000

export type Source = (
  follower: (event: EventView, position: string) => void,
  onFailure: () => void,
) => () => void

export class EventStreams {
  readonly #open = new Set<object>()

  get isFull(): boolean {
    return this.#open.size >= EVENT_FOLLOWERS_MAX
  }

  /** Returns a response body that streams the events of `source`. */
  stream(source: Source): ReadableStream<Uint8Array> {
    let waiting: string[] = [`retry: ${RETRY_MS}\n\n`]
    let wake: (() => void) | undefined
    let isOver = false
    const self = {}
    const push = (text: string): void => {
      waiting.push(text)
      if (waiting.length > FOLLOWER_EVENTS_MAX) close()
      wake?.()
    }
    const close = (): void => {
      isOver = true
      clearInterval(beat)
      unfollow()
      this.#open.delete(self)
      wake?.()
    }
    this.#open.add(self)
    const beat = setInterval(() => {
      // No keep-alive is added while data is still queued for a client that does not read.
      if (waiting.length === 0) push(':\n\n')
    }, BEAT_MS)
    beat.unref()
    let unfollow = (): void => {}
    try {
      unfollow = source((event, position) => push(`id: ${position}\ndata: ${jsonText(event)}\n\n`), close)
    } catch (error) {
      close()
      throw error
    }
    return new ReadableStream<Uint8Array>(
      {
        async pull(controller) {
          if (waiting.length === 0 && !isOver)
            await new Promise<void>((resolve) => {
              wake = resolve
            })
          wake = undefined
          if (isOver) return controller.close()
          const text = waiting.join('')
          waiting = []
          controller.enqueue(Buffer.from(text))
        },
        cancel: close,
      },
      { highWaterMark: 0 },
    )
  }
}
