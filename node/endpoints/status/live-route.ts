/** Serves `/live`, the stream that keeps a page up to date: one whole state, and then its changes. */
import type { Context, Hono } from 'hono'
import { streamSSE } from 'hono/streaming'
import type { Failure } from '../../../protocols/errors.ts'
import { jsonText } from '../../base/text.ts'
import { changesBetween, type State } from './page/changes.ts'

/**
 * The interval at which the page's data is refreshed. All open pages share each refresh, so many pages cost little more
 * than one.
 */
const LOOK_MS = 2_000
/** The most pages that can be open in browsers at once. Each page holds a connection. */
const READERS_MAX = 64

export type Fail = (c: Context, failure: Failure) => Response

/** Reads the state of a page, or yields undefined while the peer does not answer. */
type Read<T> = () => Promise<T | undefined>

/** @returns A function that reads the state, and shares each result with the streams. */
export function serveLive<T extends State>(app: Pick<Hono, 'get'>, read: Read<T>, fail: Fail): Read<T> {
  const look = shared(read, LOOK_MS / 2)
  let readers = 0
  app.get('/live', (c) => {
    if (c.req.method === 'HEAD') return c.body(null, 200, { 'content-type': 'text/event-stream' })
    if (readers >= READERS_MAX) return fail(c, { code: 'PEER_BUSY', peer: 'this peer', what: 'open pages' })
    readers++
    return streamSSE(c, async (stream) => {
      try {
        let sent: T | undefined
        // Each write waits for the client, so a client on a slow link gets fewer and larger updates.
        while (!stream.aborted && !stream.closed) {
          const data = await look()
          if (data !== undefined) {
            const message =
              sent === undefined
                ? { event: 'state', data: jsonText(data) }
                : { event: 'changes', data: jsonText(changesBetween(sent, data)) }
            await stream.writeSSE(message)
            sent = data
          }
          await stream.sleep(LOOK_MS)
        }
      } finally {
        readers--
      }
    })
  })
  return look
}

/** Wraps `read` so that calls within `forMs` share one result. */
function shared<T>(read: () => Promise<T>, forMs: number): () => Promise<T> {
  let last: { readonly atMs: number; readonly value: Promise<T> } | undefined
  return () => {
    if (last === undefined || performance.now() - last.atMs > forMs)
      last = { atMs: performance.now(), value: read() }
    return last.value
  }
}
