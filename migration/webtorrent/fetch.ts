/**
 * Replaces the package `cross-fetch-ponyfill`, through which webtorrent asks trackers. Trackers are thus reached like
 * any web server: with the host's proxy and CA certificates, and under the same rules for redirects.
 */
import { TORRENT_BYTES_MAX } from '../../protocols/limits.ts'
import { requestUrl } from '../gateway/web-request.ts'

type Options = { readonly headers?: Readonly<Record<string, string>>; readonly signal?: AbortSignal }

/** The default timeout of a tracker request. webtorrent's own abort signal ends a request sooner. */
const ANSWER_MS = 60_000

async function fetchTracker(
  url: string,
  { headers = {}, signal = AbortSignal.timeout(ANSWER_MS) }: Options = {},
): Promise<Response> {
  const { body, status } = await requestUrl(url, { headers, signal, refused: (why) => new Error(why) })
  const parts: Uint8Array[] = []
  let bytes = 0
  for await (const part of body) {
    bytes += part.length
    if (bytes > TORRENT_BYTES_MAX) throw new Error(`its answer is over ${TORRENT_BYTES_MAX} bytes`)
    parts.push(part)
  }
  return new Response(Buffer.concat(parts), { status })
}

export { fetchTracker as default }
