/**
 * `godwit ui`: serves the status page with actions on loopback. It sends the same requests as any command, so roles,
 * signatures and the audit apply, and the peer needs no code for this page.
 *
 *   /      the page        /lib/…  noVNC and xterm.js
 *   /live  its data        /run    a WebSocket for each command (runs.ts)
 */
import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { getRequestListener } from '@hono/node-server'
import { Hono } from 'hono'
import { WebSocketServer } from 'ws'
import { describeFailure, failureOf } from '../../../protocols/errors.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { HEADERS } from '../../endpoints/status/headers.ts'
import type { Ask } from '../../endpoints/status/page-data.ts'
import { servePage } from '../../endpoints/status/page-routes.ts'
import type { Method } from '../../rpc/operations.ts'
import { INTERRUPTED, usage } from '../failures.ts'
import { untilInterrupted } from '../guest/visit.ts'
import type { Session } from '../session.ts'
import { Gate } from './gate.ts'
import { libraryFile } from './libraries.ts'
import { openBrowser } from './opener.ts'
import { runOrder } from './runs.ts'
import { uiHtml } from './ui-html.ts'

/** The most concurrent commands. Each takes one of the 64 connections of the peer's control socket. */
const RUNS_MAX = 24
/** The size limit of a WebSocket message. The longest message that the page sends is pasted text. */
const MESSAGE_BYTES_MAX = 1024 ** 2

/** The Content Security Policy. xterm.js writes inline style elements, and noVNC draws cursors and tiles from data URLs. */
const POLICY = { script: "'self'", style: "'unsafe-inline'", image: 'data: blob:' }

export async function serveUi(session: Session): Promise<number> {
  // This request makes the command fail if the peer does not answer, instead of serving an empty page.
  await session.get('status')
  const gate = new Gate()
  const sockets = new WebSocketServer({ noServer: true, maxPayload: MESSAGE_BYTES_MAX })
  const server = createServer(pages(session, gate))
  server.on('upgrade', (request, socket, head) => {
    socket.on('error', () => {})
    const verdict = gate.check(request)
    const [, order] = (verdict.kind === 'open' && /^\/run\?(.*)$/.exec(verdict.url)) || []
    if (order === undefined || sockets.clients.size >= RUNS_MAX)
      socket.end(
        `HTTP/1.1 ${order === undefined ? '403 Forbidden' : '503 Busy'}\r\nconnection: close\r\n\r\n`,
      )
    else
      sockets.handleUpgrade(request, socket, head, (opened) => {
        void runOrder(session, opened, Object.fromEntries(new URLSearchParams(order)))
      })
  })
  const address = `http://127.0.0.1:${await listen(server, session.count('port') ?? 0)}/?secret=${gate.secret}`
  session.io.out(`${address}\n`)
  session.note('The address works once. Ctrl-C ends the page; jobs that it has started go on.')
  using _ = session.values['open'] === false ? undefined : openBrowser(session.io, address)
  const interrupted = untilInterrupted(session)
  await Promise.race([interrupted, session.io.outputClosed?.() ?? interrupted])
  for (const socket of sockets.clients) socket.terminate()
  server.close().closeAllConnections()
  return INTERRUPTED
}

function pages(session: Session, gate: Gate): (request: IncomingMessage, response: ServerResponse) => void {
  const ask: Ask = (method, params) =>
    session.get(method as Method, params).then(ok, (error: unknown) => failed(failureOf(error)))
  const app = new Hono()
  servePage(app, ask, (c, failure) => c.text(describeFailure(failure), 503), { html: uiHtml, ...POLICY })
  app.get('/lib/*', async (c) => {
    const text = await libraryFile(c.req.path.slice('/lib/'.length))
    return text === undefined ? c.notFound() : c.body(text, 200, { 'content-type': 'text/javascript' })
  })
  const handle = getRequestListener(app.fetch, { overrideGlobalObjects: false })
  return (request, response) => {
    response.setHeaders(new Map(Object.entries({ ...HEADERS, 'referrer-policy': 'no-referrer' })))
    const verdict = gate.check(request)
    if (verdict.kind === 'open') void handle(Object.assign(request, { url: verdict.url }), response)
    else if (verdict.kind === 'closed')
      response.writeHead(403, { 'content-type': 'text/plain' }).end(`${verdict.why}\n`)
    else response.writeHead(303, { location: verdict.location, 'set-cookie': verdict.cookie }).end()
  }
}

async function listen(server: Server, port: number): Promise<number> {
  if (port > 65_535) usage(`--port ${port}: write a number up to 65535`)
  await once(server.listen(port, '127.0.0.1'), 'listening').catch(({ code }: NodeJS.ErrnoException) =>
    usage(
      `port ${port} ${code === 'EADDRINUSE' ? 'is in use' : `cannot be opened (${code})`}`,
      'godwit ui, without --port',
    ),
  )
  return (server.address() as AddressInfo).port
}
