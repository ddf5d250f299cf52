/**
 * The routes of the status endpoint: every operation with a `path`, in the same envelope as from the CLI, metrics, an
 * OpenAPI document and a page. The endpoint is read-only, and accepts only GET and HEAD.
 */
import type { RequestListener } from 'node:http'
import { getRequestListener } from '@hono/node-server'
import { OpenAPIHono, z } from '@hono/zod-openapi'
import type { Context, Next } from 'hono'
import { RULES } from '../../../protocols/error-rules.ts'
import { type Failure, failureOf } from '../../../protocols/errors.ts'
import { failed, type Outcome } from '../../../protocols/outcome.ts'
import { answer, checkParams } from '../control/answer.ts'
import { envelope, errorEnvelope } from '../control/envelope.ts'
import type { Peer } from '../control/peer.ts'
import { jsonText } from '../../base/text.ts'
import { VERSION } from '../../base/version.ts'
import type { Log } from '../../base/log.ts'
import { type Method, OPERATIONS, type Params } from '../../rpc/operations.ts'
import { SCHEMA_VERSION, type VmView } from '../../rpc/views.ts'
import { EventStreams } from './event-stream.ts'
import { HEADERS } from './headers.ts'
import { servePage } from './page-routes.ts'
import { pageOf, pageQuery } from './vm-pages.ts'
import { within } from '../control/deadline.ts'

type Serving = { readonly peer: Peer; readonly log: Log }

/** The most HTTP requests in progress at once. */
const REQUESTS_MAX = 64
const ANSWER_MS_MAX = 5_000

/** The HTTP status for each failure code. Unlisted codes get 500. */
const STATUS_OF: Partial<Record<Failure['code'], 400 | 404 | 503 | 504>> = {
  USAGE: 400,
  AMBIGUOUS: 400,
  NOT_FOUND: 404,
  PEER_BUSY: 503,
  STOPPING: 503,
  NO_LEADER: 503,
  TIMEOUT: 504,
  PEER_UNREACHABLE: 504,
}

const common = {
  schema: z.literal(SCHEMA_VERSION),
  warnings: z.array(z.string()).describe('what may be wrong with the answer'),
  asOf: z.iso.datetime().describe('time of the answer'),
  staleMs: z.number().min(0).describe('age of its oldest value that came by gossip'),
}

const errorSchema = z.object({
  schema: z.literal(SCHEMA_VERSION),
  kind: z.literal('error'),
  code: z.enum(Object.keys(RULES)),
  exit: z.int().describe('exit status of the same command'),
  message: z.string(),
  peer: z.string(),
  next: z.string().describe('what to type next'),
  details: z.record(z.string(), z.unknown()),
})

/** Returns the schema of the envelope around the answer of `method`. */
export function envelopeSchema(method: Method): z.ZodObject {
  const { answer: schema, kind: name } = OPERATIONS[method]
  const kind = z.literal(name)
  return schema instanceof z.ZodArray
    ? z.object({ ...common, kind, items: schema })
    : z.object({ ...common, kind, item: schema })
}

export function listener(serving: Serving): RequestListener {
  const { fetch } = app(serving)
  const handle = getRequestListener(fetch, { overrideGlobalObjects: false })
  return (request, response) => void handle(request, response)
}

function app({ log, peer }: Serving): OpenAPIHono {
  const app = new OpenAPIHono()

  app.use('*', guard())
  // server.ts answers /healthz and /readyz. They are registered here only for the OpenAPI document.
  app.openAPIRegistry.registerPath(plain('/healthz', 'the process answers'))
  app.openAPIRegistry.registerPath(plain('/readyz', 'the peer is ready; 503 before that, and while it stops'))

  const streams = new EventStreams()
  for (const [name, row] of Object.entries(OPERATIONS)) {
    const { path, changes, kind, params, summary, takesQuery } = row
    if (path === undefined || changes) continue
    const method = name as Method
    app.openAPIRegistry.registerPath({
      method: 'get',
      path,
      operationId: method,
      summary: summary ?? `the same as godwit ${method.replace('.', ' ')} -o json`,
      ...(takesQuery && { request: { query: params as z.ZodObject } }),
      ...(method === 'vm.list' && { request: { query: pageQuery } }),
      responses: {
        200: method === 'events' ? eventAnswer() : json('the answer', envelopeSchema(method)),
        ...((takesQuery || method === 'vm.list') && {
          400: json('an unknown parameter, or an invalid value', errorSchema),
        }),
        500: json('a failure', errorSchema),
        503: json('too many requests, or no leader', errorSchema),
        504: json('no answer in time', errorSchema),
      },
    })
    app.get(path, async (c) => {
      const query = takesQuery ? c.req.query() : {}
      if (method === 'events' && c.req.method === 'GET' && c.req.header('accept')?.includes(EVENT_STREAM))
        return streamEvents(c, query)
      if (method === 'vm.list') return sendPage(c)
      const outcome = await bounded(method, answer(peer, log, method, query))
      if (!outcome.ok) return fail(c, outcome.failure)
      return sendJson(c, envelope(kind, outcome.value, new Date().toISOString()), 200)
    })
  }

  async function sendPage(c: Context): Promise<Response> {
    const list = (params: object) =>
      bounded('vm.list', answer(peer, log, 'vm.list', params)) as Promise<Outcome<VmView[]>>
    const page = await pageOf(c.req.query(), list)
    if (!page.ok) return fail(c, page.failure)
    c.header('link', page.value.link)
    return sendJson(c, envelope(OPERATIONS['vm.list'].kind, page.value.items, new Date().toISOString()), 200)
  }

  async function streamEvents(c: Context, query: object): Promise<Response> {
    const follow = await peer.loadFollow()
    if (streams.isFull) return fail(c, { code: 'PEER_BUSY', peer: 'this peer', what: 'followers of events' })
    const last = c.req.header('last-event-id')
    const checked = checkParams('events', { whole: true, ...query, ...(last && { after: last }) })
    if (!checked.ok) return fail(c, checked.failure)
    try {
      const body = streams.stream((...to) => follow(checked.value as Params<'events'>, ...to))
      return c.body(body, 200, { 'content-type': EVENT_STREAM })
    } catch (error) {
      return fail(c, failureOf(error))
    }
  }

  app.openAPIRegistry.registerPath(
    plain(
      '/metrics',
      'metrics in the text format of Prometheus; ?mesh=1 adds the hosts and VMs of all peers',
    ),
  )
  app.get('/metrics', async (c) => {
    const text = new Promise<Outcome<string>>((resolve) => peer.metrics(resolve, c.req.query('mesh') === '1'))
    const outcome = await bounded('metrics', text)
    if (!outcome.ok) return fail(c, outcome.failure)
    return c.text(outcome.value, 200, { 'content-type': 'text/plain; version=0.0.4; charset=utf-8' })
  })

  app.doc31('/openapi.json', {
    openapi: '3.1.0',
    info: { title: 'Godwit status endpoint', version: VERSION, description: 'Read-only view of one peer.' },
  })
  servePage(app, (method, params) => bounded(method, answer(peer, log, method, params)), fail)
  app.notFound((c) => fail(c, { code: 'NOT_FOUND', what: 'page', name: c.req.path.slice(0, 256) }))
  app.onError((error, c) => {
    log.error({ error: String(error.stack ?? error) }, 'a bug: a request threw')
    return fail(c, { code: 'INTERNAL', why: error.message.slice(0, 300) })
  })
  return app
}

/** Sends a JSON response. Unlike `c.json` it escapes all control characters, which curl would pass to a terminal. */
const sendJson = (c: Context, value: object, status: 200 | 400 | 404 | 500 | 503 | 504): Response =>
  c.body(jsonText(value), status, { 'content-type': 'application/json' })

const fail = (c: Context, failure: Failure): Response =>
  sendJson(c, errorEnvelope(failure, ''), STATUS_OF[failure.code] ?? 500)

/** Refuses writes, and requests above REQUESTS_MAX. */
function guard() {
  let inProgress = 0
  return async (c: Context, next: Next): Promise<Response | undefined> => {
    if (c.req.method !== 'GET' && c.req.method !== 'HEAD') {
      return c.text('read-only\n', 405, { allow: 'GET, HEAD' })
    }
    if (inProgress >= REQUESTS_MAX) return fail(c, { code: 'PEER_BUSY', peer: 'this peer', what: 'requests' })
    inProgress++
    try {
      await next()
    } finally {
      inProgress--
    }
    for (const [name, value] of Object.entries(HEADERS)) c.header(name, value)
    return undefined
  }
}

const json = (description: string, schema: z.ZodType) => ({
  description,
  content: { 'application/json': { schema } },
})

const EVENT_STREAM = 'text/event-stream'

const eventAnswer = () => {
  const { content } = json('', envelopeSchema('events'))
  const stream = z.string().describe('for `Accept: text/event-stream`: an event for each item, with its id')
  return {
    description:
      'the newest events, in order of time; or a stream of those that follow, with those of other sites',
    content: { ...content, [EVENT_STREAM]: { schema: stream } },
  }
}

const plain = (path: string, summary: string) => ({
  method: 'get' as const,
  path,
  summary,
  responses: { 200: { description: summary, content: { 'text/plain': { schema: z.string() } } } },
})

const bounded = <T>(what: string, answer: Promise<Outcome<T>>): Promise<Outcome<T>> =>
  within(ANSWER_MS_MAX, answer, () => failed({ code: 'TIMEOUT', what, afterMs: ANSWER_MS_MAX }))
