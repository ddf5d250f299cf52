/**
 * `godwit ui`: serves the web console on loopback. It sends the same requests as any command, so roles, signatures and
 * the audit apply, and the peer needs no code for the console. Every request passes the gate, and then goes to routes.ts,
 * or as a WebSocket or a download to runs.ts.
 */
import { once } from 'node:events'
import { createServer, type RequestListener, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { getRequestListener } from '@hono/node-server'
import type { Hono } from 'hono'
import { WebSocketServer } from 'ws'
import { HEADERS } from '../endpoints/status/headers.ts'
import { INTERRUPTED, usage } from '../cli/failures.ts'
import { untilInterrupted } from '../cli/guest/visit.ts'
import type { Session } from '../cli/session.ts'
import { Gate } from './gate.ts'
import { openBrowser } from './opener.ts'
import { routesOf } from './routes.ts'
import { Runs } from './runs.ts'

/** The most open WebSockets. Each open page has one for each running command. */
const SOCKETS_MAX = 256
/** The size limit of a WebSocket message, which holds pasted text or a frame of an upload. */
const MESSAGE_BYTES_MAX = 1024 ** 2
/** The size limit of a request's address and headers. The address of a run holds its values, such as SSH keys. */
const HEADER_BYTES_MAX = 128 * 1024

export async function serveUi(session: Session): Promise<number> {
  // This request makes the command fail if the peer does not answer, instead of serving an empty page.
  await session.get('status')
  const gate = new Gate()
  const runs = new Runs(session)
  const sockets = new WebSocketServer({ noServer: true, maxPayload: MESSAGE_BYTES_MAX })
  const server = createServer(
    { maxHeaderSize: HEADER_BYTES_MAX },
    behindGate(gate, routesOf(session, runs), runs),
  )
  server.on('upgrade', (request, socket, head) => {
    socket.on('error', () => {})
    const verdict = gate.check(request)
    const [, query] = (verdict.kind === 'open' && /^\/run\?(.*)$/.exec(verdict.url)) || []
    if (query === undefined || sockets.clients.size >= SOCKETS_MAX)
      socket.end(
        `HTTP/1.1 ${query === undefined ? '403 Forbidden' : '503 Busy'}\r\nconnection: close\r\n\r\n`,
      )
    else
      sockets.handleUpgrade(request, socket, head, (opened) => runs.serve(opened, new URLSearchParams(query)))
  })
  session.io.keepPrivate?.('out')
  const address = `http://127.0.0.1:${await listen(server, session.count('port') ?? 0)}/?secret=${gate.secret}`
  session.io.out(`${address}\n`)
  session.note('The address works once. Ctrl-C ends the page; jobs that it has started go on.')
  using _ = session.values['open'] === false ? undefined : openBrowser(session.io, address)
  const interrupted = untilInterrupted(session)
  await Promise.race([interrupted, session.io.outputClosed?.() ?? interrupted])
  runs.hangUp()
  for (const socket of sockets.clients) socket.terminate()
  server.close().closeAllConnections()
  return INTERRUPTED
}

function behindGate(gate: Gate, app: Hono, runs: Runs): RequestListener {
  const handle = getRequestListener(app.fetch, { overrideGlobalObjects: false })
  return (request, response) => {
    response.setHeaders(new Map(Object.entries({ ...HEADERS, 'referrer-policy': 'no-referrer' })))
    const verdict = gate.check(request)
    const [, run] = (verdict.kind === 'open' && /^\/download\/(\d+)$/.exec(verdict.url)) || []
    if (run !== undefined) runs.sendDownload(Number(run), response)
    else if (verdict.kind === 'open') void handle(Object.assign(request, { url: verdict.url }), response)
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
