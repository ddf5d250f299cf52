/**
 * The HTTP server of the status endpoint. It answers health checks itself, to anyone. Other requests need a token if
 * the peer requires one. app.ts is loaded at the first such request, which saves memory on peers that only a supervisor
 * watches.
 */
import { once } from 'node:events'
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerResponse,
} from 'node:http'
import { createServer as createTlsServer, type Server as TlsServer } from 'node:https'
import { type AddressInfo, isIP } from 'node:net'
import { everyOnBeat } from '../../../protocols/beat.ts'
import { describeFailure, type Failure, failureOf, GodwitError, nextStep } from '../../../protocols/errors.ts'
import { isLoopback } from '../../base/config/loopback.ts'
import { errorEnvelope } from '../control/envelope.ts'
import type { Peer } from '../control/peer.ts'
import type { Log } from '../../base/log.ts'
import { jsonText } from '../../base/text.ts'
import { CHALLENGES, tokenOf } from './bearer.ts'
import { type CertificateFiles, keepCertificate } from './certificate.ts'
import { boundConnections } from './connections.ts'
import { HEADERS } from './headers.ts'

export type StatusServer = {
  /** The server's URL: `http://address:port`, or `https://address:port` with TLS. */
  readonly address: string
  /** Makes `/readyz` fail from now on. Other requests are still answered. */
  drain(): void
  close(): Promise<void>
}

const CONNECTIONS_MAX = 256
const HEADERS_MS_MAX = 5_000
/** The timeout for a whole request, and for a client that does not read the response. */
const REQUEST_MS_MAX = 10_000
/** How often Node checks the header and request timeouts. Its default is 30 s. */
const LOOK_MS = 1_000
const HEADER_BYTES_MAX = 8 * 1024
const OPTIONS = {
  maxHeaderSize: HEADER_BYTES_MAX,
  headersTimeout: HEADERS_MS_MAX,
  requestTimeout: REQUEST_MS_MAX,
  connectionsCheckingInterval: LOOK_MS,
}
/** The interval at which the tokens of responses in progress are checked again. */
const ACCESS_LOOK_MS = 2_000
/** The shortest time between two log lines about invalid tokens. */
const REFUSALS_MS = 60_000

type Serving = {
  readonly address: string
  readonly peer: Peer
  readonly log: Log
  /** The certificate files. If they are given, the endpoint accepts only TLS. */
  readonly tls?: CertificateFiles | undefined
  /** The host names under which a proxy serves the endpoint. */
  readonly hosts?: readonly string[]
}

/**
 * Starts the HTTP server of the status endpoint.
 * @throws GodwitError ADDRESS_IN_USE or IO
 */
export async function serveStatus({ address, hosts = [], peer, log, tls }: Serving): Promise<StatusServer> {
  const [, host = '', port = ''] = /^\[?([^\]]*)\]?:(\d+)$/.exec(address) ?? []
  let draining = false
  let loading: Promise<RequestListener> | undefined
  const load = (): Promise<RequestListener> => {
    loading ??= import('./app.ts').then(({ listener }) => listener({ peer, log }))
    return loading
  }
  const loopback = isLoopback(host)
  const note = refusalNotes(log)
  /** The responses in progress with their tokens, so that an event stream ends soon after its token becomes invalid. */
  const answering = new Map<ServerResponse, string | undefined>()
  const looking = everyOnBeat(ACCESS_LOOK_MS, () => {
    for (const [response, token] of answering) if (peer.access(token) !== 'allowed') response.destroy()
  })
  const answer: RequestListener = (req, res) => {
    // This check prevents DNS rebinding. A foreign web page whose name resolves to loopback still sends that name as
    // Host. Such a page has no token, so only an endpoint without tokens needs the check.
    const named = hostOf(req)
    const isKnown = isLoopback(named) || hosts.some((each) => each.toLowerCase() === named)
    if (loopback && !isKnown && peer.access(undefined) === 'allowed') return misdirected(res, named)
    if (health(req, res, !draining && peer.ready() ? undefined : `not ready${because(peer)}\n`)) return
    const token = tokenOf(req.headers.authorization)
    const access = peer.access(token)
    if (access === 'invalid') note(req.socket.remoteAddress ?? '')
    if (access !== 'allowed') return refuse(req, res, { code: 'VIEWER_REFUSED', why: access })
    answering.set(res, token)
    res.on('close', () => answering.delete(res))
    load().then(
      (handle) => handle(req, res),
      (error: unknown) => {
        log.error({ error: String(error) }, 'the status endpoint could not be loaded')
        res.writeHead(500).end()
      },
    )
  }
  const server =
    tls === undefined
      ? createServer(OPTIONS, answer)
      : createTlsServer({ ...OPTIONS, handshakeTimeout: HEADERS_MS_MAX }, answer)
  server.setTimeout(REQUEST_MS_MAX)
  const closeConnections = boundConnections(server, CONNECTIONS_MAX)
  const bound = await listen(server, host, Number(port), address)
  // A connection that cannot be accepted must not end the peer.
  server.on('error', (error) => log.warn({ why: error.message }, 'the status endpoint has lost a connection'))
  const certificate =
    tls &&
    keepCertificate({
      files: tls,
      use: (pair) => {
        ;(server as TlsServer).setSecureContext(pair)
        log.info({ file: tls.certFile }, 'the status endpoint has a new certificate')
      },
      problem: (text) => {
        peer.httpProblem(text)
        if (text !== '') log.error({}, `the status endpoint: ${text}`)
      },
    })
  return {
    address: `${tls === undefined ? 'http' : 'https'}://${isIP(host) === 6 ? `[${host}]` : host}:${bound.port}`,
    drain: () => {
      draining = true
    },
    close: () =>
      new Promise((resolve) => {
        looking.cancel()
        certificate?.stop()
        server.close(() => resolve())
        closeConnections()
      }),
  }
}

/** Answers /healthz and /readyz. Returns false for any other path. */
function health({ method, url }: IncomingMessage, res: ServerResponse, unready: string | undefined): boolean {
  if (method !== 'GET' && method !== 'HEAD') return false
  const path = url?.replace(/\?.*/, '')
  if (path !== '/healthz' && path !== '/readyz') return false
  const readiness = unready === undefined ? ([200, 'ready\n'] as const) : ([503, unready] as const)
  const [status, text] = path === '/healthz' ? [200, 'ok\n'] : readiness
  res.writeHead(status, { ...HEADERS, 'content-type': 'text/plain; charset=UTF-8' }).end(text)
  return true
}

function because(peer: Peer): string {
  const why = peer.unready?.()
  return why === undefined ? '' : `: ${why}`
}

/** Refuses a request for its token. A browser gets a plain sentence, and a program gets the usual error envelope. */
function refuse({ headers }: IncomingMessage, res: ServerResponse, failure: RefusedViewer): void {
  const isPerson = headers.accept?.includes('text/html') === true
  const text = isPerson
    ? `${describeFailure(failure)}: ${nextStep(failure) ?? ''}\n`
    : jsonText(errorEnvelope(failure, ''))
  res
    .writeHead(failure.why === 'unknown' ? 503 : 401, {
      ...HEADERS,
      ...(failure.why !== 'unknown' && { 'www-authenticate': CHALLENGES }),
      'content-type': isPerson ? 'text/plain; charset=UTF-8' : 'application/json',
    })
    .end(text)
}
type RefusedViewer = Failure & { code: 'VIEWER_REFUSED' }

function misdirected(res: ServerResponse, host: string): void {
  const name = /^[\w.:-]{1,253}$/.test(host) ? host : 'NAME'
  res
    .writeHead(421, { ...HEADERS, 'content-type': 'text/plain; charset=UTF-8' })
    .end(
      `This endpoint listens on loopback and asks for no token, so it does not answer to the name ${name}: any web page could read it that way.\n` +
        `Behind a proxy, add "http.hosts: [${name}]" to the configuration of the peer, or remove "http.tokens: off" from it.\n`,
    )
}

/** Logs the address that sends invalid tokens, and never the token. */
function refusalNotes(log: Log): (from: string) => void {
  let count = 0
  let loggedMs = -Infinity
  return (from) => {
    count++
    if (performance.now() - loggedMs < REFUSALS_MS) return
    loggedMs = performance.now()
    log.warn({ from, requests: count }, 'the status endpoint refused an invalid token')
    count = 0
  }
}

const hostOf = ({ headers }: IncomingMessage): string =>
  (headers.host ?? '')
    .toLowerCase()
    .replace(/\.?(:\d+)?$/, '')
    .replace(/^\[(.*)\]$/, '$1')

async function listen(server: Server, host: string, port: number, address: string): Promise<AddressInfo> {
  await once(server.listen(port, host), 'listening').catch((error: NodeJS.ErrnoException) => {
    const failure =
      error.code === 'EADDRINUSE'
        ? { code: 'ADDRESS_IN_USE' as const, address }
        : { ...failureOf(error), path: address }
    throw new GodwitError(failure, { cause: error })
  })
  return server.address() as AddressInfo
}
