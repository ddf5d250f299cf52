/**
 * Events as server-sent events. The id of each is where to continue in all journals (node/base/events/positions.ts), so a browser that was
 * disconnected resumes after the last one that it got. A follower that does not read has FOLLOWER_EVENTS_MAX waiting events at most; then its stream ends, and it resumes.
 */
import { EVENT_FOLLOWERS_MAX, FOLLOWER_EVENTS_MAX } from '../../../protocols/limits.ts'
import type { EventView } from '../../rpc/views.ts'
import { jsonText } from '../../base/text.ts'

/** Between comments, by which the server notices that a follower is gone. Below the time after which it closes idle connections. */
const BEAT_MS = 5_000
/** For browsers: before they connect again. */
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

  /** The body of an answer. */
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
      // One is enough for a follower that does not read.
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
