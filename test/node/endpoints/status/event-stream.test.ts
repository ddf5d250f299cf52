/** Events at the status endpoint: a list, and a stream that a browser resumes. */
import test, { type ExecutionContext } from 'ava'
import { EVENT_FOLLOWERS_MAX, FOLLOWER_EVENTS_MAX } from '../../../../protocols/limits.ts'
import type { EventView } from '../../../../node/rpc/views.ts'
import { silentLog } from '../../../../node/base/log.ts'
import { serveStatus } from '../../../../node/endpoints/status/server.ts'
import { eventView, type FakePeer, fakePeer } from '../../cli/support.ts'

const STREAM = { accept: 'text/event-stream' }

async function open(t: ExecutionContext) {
  const peer = fakePeer()
  const server = await serveStatus({ address: '127.0.0.1:0', peer, log: silentLog })
  t.teardown(() => server.close())
  const get = (path: string, headers: Record<string, string> = {}, init: RequestInit = {}) =>
    fetch(server.address + path, { ...init, headers })
  return { peer, get }
}

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

async function followed(
  peer: FakePeer,
  count: number,
): Promise<((event: EventView, position: string) => void)[]> {
  while (peer.followers.size !== count) await turn()
  return [...peer.followers.keys()]
}

/** Reads until the text has `end`. */
async function read(response: Response, end: string): Promise<string> {
  const reader = (response.body as ReadableStream<Uint8Array>).getReader()
  let text = ''
  while (!text.includes(end)) {
    const { done, value } = await reader.read()
    if (done) break
    text += Buffer.from(value).toString()
  }
  reader.releaseLock()
  return text
}

test('the list takes its options from the query', async (t) => {
  const { get, peer } = await open(t)
  const answer = await get('/v1/events?limit=5&level=warn&vm=web&since=2026-11-20T00:00:00Z')
  t.is(answer.status, 200)
  t.like(await answer.json(), {
    schema: 1,
    kind: 'event',
    items: [{ id: eventView.id, cause: eventView.cause }],
  })
  t.deepEqual(peer.asked[0]?.params, {
    limit: 5,
    level: 'warn',
    vm: 'web',
    since: '2026-11-20T00:00:00Z',
    whole: false,
  })
  for (const query of ['limit=0', 'limit=x', 'level=loud', 'since=yesterday', 'after=x', 'colour=red']) {
    const refused = await get(`/v1/events?${query}`)
    t.is(refused.status, 400, query)
    t.like(await refused.json(), { kind: 'error', code: 'USAGE' })
    t.is((await get(`/v1/events?${query}`, STREAM)).status, 400, query)
  }
})

test('a stream sends events as they come, and resumes after the last one', async (t) => {
  const { get, peer } = await open(t)
  const first = await get('/v1/events?vm=web', STREAM)
  t.is(first.headers.get('content-type'), 'text/event-stream')
  t.is(first.headers.get('cache-control'), 'no-store')
  const [follower] = await followed(peer, 1)
  follower?.(eventView, 'p1-2-quay')
  const text = await read(first, '}\n\n')
  const [, id, data = ''] = /^retry: \d+\n\nid: (.*)\ndata: (.*)\n\n$/.exec(text) ?? []
  t.is(id, 'p1-2-quay')
  t.deepEqual(JSON.parse(data), eventView)
  t.false(data.includes('\u001b'))
  await first.body?.cancel()
  await followed(peer, 0)
  const again = await get('/v1/events?vm=web', { ...STREAM, 'last-event-id': 'p1-2-quay' })
  await followed(peer, 1)
  t.deepEqual(
    [...peer.followers.values()],
    [{ vm: 'web', level: 'info', limit: 100, whole: true, after: 'p1-2-quay' }],
  )
  await again.body?.cancel()
})

test('a follower that does not read is disconnected', async (t) => {
  const { get, peer } = await open(t)
  const response = await get('/v1/events', STREAM)
  const [follower] = await followed(peer, 1)
  // More than the buffers of the connection hold, before the server can write any of it.
  for (let n = 0; n <= FOLLOWER_EVENTS_MAX; n++) follower?.(eventView, 'p1-2-quay')
  t.is(peer.followers.size, 0)
  await read(response, 'the end')
  t.pass()
})

test('there is a bound to followers, and a request for headers is none', async (t) => {
  const { get, peer } = await open(t)
  t.is((await get('/v1/events', STREAM, { method: 'HEAD' })).status, 200)
  t.is(peer.followers.size, 0)
  const all = await Promise.all(Array.from({ length: EVENT_FOLLOWERS_MAX }, () => get('/v1/events', STREAM)))
  const refused = await get('/v1/events', STREAM)
  t.is(refused.status, 503)
  await refused.json()
  t.is((await get('/v1/events')).status, 200)
  for (const { body } of all) await body?.cancel()
  await followed(peer, 0)
})
