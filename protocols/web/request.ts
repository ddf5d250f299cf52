/** Sends one HTTP request as curl on this host would: through its proxy, and with its CA certificates. All outgoing HTTP passes here. */
import { lookup } from 'node:dns/promises'
import { Agent, type IncomingMessage, request as plainRequest, type RequestOptions } from 'node:http'
import { Agent as TlsAgent, request as tlsRequest } from 'node:https'
import { isIP, type LookupFunction, type Socket } from 'node:net'
import { Readable } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import { waitForSlowAddresses } from './address-attempts.ts'
import { trustHostCertificates } from './certificates.ts'
import type { WebSettings } from './host-settings.ts'
import { bareHost, describeProxy, type Proxy, proxyFor, SettingError } from './proxies.ts'

export type WebRequest = {
  readonly settings: WebSettings
  readonly headers: Readonly<Record<string, string>>
  /** The HTTP method. The default is POST if there is a body, and GET otherwise. */
  readonly method?: string
  readonly body?: AsyncIterable<Uint8Array> | Uint8Array | string
  /**
   * Whether to keep the connection alive, for many requests to one server. The caller must retry a request that fails
   * because the server has just closed the connection.
   */
  readonly keepsConnection?: boolean
  /** Aborts the request and the rest of the answer. */
  readonly signal: AbortSignal
  /** A custom DNS lookup, which is used only for connections without a proxy. */
  readonly lookup?: LookupFunction
}

/**
 * The timeout for opening a tunnel through a proxy. Without it, Node never closes a connection to a silent proxy, even
 * after an abort.
 */
const TUNNEL_MS = 30_000

/** The agents of `keepsConnection`, by scheme and proxy. An idle connection keeps no process alive. */
const keeping = new Map<string, Agent>()

/**
 * Sends a request and returns the response, without following redirects.
 *
 * @throws SettingError, or an error of the network. Its message names the proxy, and never a password or the path of
 * the URL.
 */
export async function request(url: URL, terms: WebRequest): Promise<IncomingMessage> {
  return throughProxy(url, terms, async (path, proxy) => {
    const answer = await send(url, terms, path)
    if (proxy === undefined || answer.statusCode !== 407) return answer
    answer.destroy()
    throw Object.assign(new Error('a login is required'), { statusCode: 407 })
  })
}

/** `trustsAnyone` skips the check of the server's certificate. The certificate of a proxy is always checked. */
type PathTerms = Omit<WebRequest, 'body' | 'headers' | 'method'> & { readonly trustsAnyone?: boolean }

/**
 * Calls `use` with the request options that lead to a URL, directly or through the host's proxy.
 * @throws The same as `request`.
 */
export async function throughProxy<T>(
  url: URL,
  terms: PathTerms,
  use: (path: RequestOptions, proxy: Proxy | undefined) => Promise<T>,
): Promise<T> {
  const { settings, signal, trustsAnyone = false } = terms
  waitForSlowAddresses()
  const proxy = proxyFor(url, settings)
  if ((url.protocol === 'https:' && !trustsAnyone) || proxy?.scheme === 'https')
    trustHostCertificates(settings)
  try {
    const used = pathTo(url, terms, proxy).then((path) => use(path, proxy))
    return await untilAborted(signal, used)
  } catch (error) {
    throw proxy === undefined ? withReason(error) : proxyError(proxy, withReason(error))
  }
}

function send(url: URL, terms: WebRequest, path: RequestOptions): Promise<IncomingMessage> {
  const { body, headers, method = body === undefined ? 'GET' : 'POST', signal } = terms
  const options = { method, headers, signal, ...path }
  return new Promise((resolve, reject) => {
    const open = url.protocol === 'https:' ? tlsRequest : plainRequest
    const sent = open(url, options, resolve).on('error', reject)
    if (typeof body === 'object' && Symbol.asyncIterator in body)
      Readable.from(body)
        .on('error', (error) => sent.destroy(error))
        .pipe(sent)
    else sent.end(body)
  })
}

async function pathTo(url: URL, terms: PathTerms, proxy: Proxy | undefined): Promise<RequestOptions> {
  const isTls = url.protocol === 'https:'
  const trust = terms.trustsAnyone === true && { rejectUnauthorized: false }
  const agentWith = (address?: string): Agent => {
    const keepAlive = terms.keepsConnection === true
    const options = { keepAlive, ...(address && { proxyEnv: { http_proxy: address, https_proxy: address } }) }
    const key = `${url.protocol} ${address}`
    const agent = (keepAlive ? keeping.get(key) : undefined) ?? new (isTls ? TlsAgent : Agent)(options)
    if (keepAlive) keeping.set(key, agent)
    return agent
  }
  if (proxy === undefined) return { agent: agentWith(), lookup: terms.lookup, ...trust }
  const { hostname, password, port, scheme, user } = proxy
  if (scheme === 'http' || scheme === 'https') {
    const login = user + password === '' ? '' : `${encodeURIComponent(user)}:${encodeURIComponent(password)}@`
    return {
      agent: agentWith(`${scheme}://${login}${hostname}:${port}`),
      ...(isTls && { timeout: TUNNEL_MS }),
      ...trust,
    }
  }
  const host = bareHost(url)
  const defaultPort = isTls ? 443 : 80
  const socket = await socksTunnel(proxy, host, Number(url.port || defaultPort))
  const name = isIP(host) === 0 ? { servername: host } : {}
  return {
    defaultPort,
    createConnection: () => (isTls ? connectTls({ socket, host, ...name, ...trust }) : socket),
  }
}

/** Connects to a server through a SOCKS proxy. With socks4a and socks5h, the proxy resolves the server's name. */
async function socksTunnel(proxy: Proxy, name: string, port: number): Promise<Socket> {
  const { SocksClient } = await import('socks')
  const type = proxy.scheme.startsWith('socks4') ? 4 : 5
  const host = /[ah]$/.test(proxy.scheme) ? name : (await lookup(name, type === 4 ? 4 : 0)).address
  const { socket } = await SocksClient.createConnection({
    command: 'connect',
    destination: { host, port },
    proxy: { host: bareHost(proxy), port: proxy.port, type, userId: proxy.user, password: proxy.password },
    timeout: TUNNEL_MS,
  })
  return socket
}

/**
 * Waits for `work`, but rejects as soon as the signal aborts. A request itself ignores its signal while it waits for a
 * proxy tunnel.
 */
function untilAborted<T>(signal: AbortSignal, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason)
    if (signal.aborted) abort()
    signal.addEventListener('abort', abort, { once: true })
    void work.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort))
  })
}

type NetworkError = Error & { readonly code?: unknown; readonly statusCode?: number }

/**
 * Unwraps the first error of an AggregateError. Node throws that error, which has no message, when all addresses of a
 * name fail.
 */
const withReason = (error: unknown): NetworkError =>
  error instanceof AggregateError ? (error.errors[0] as Error) : (error as Error)

/** Returns an error that names the proxy. It replaces the libraries' errors, which contain the proxy's credentials. */
function proxyError(proxy: Proxy, { code, message, statusCode }: NetworkError): Error {
  const name = describeProxy(proxy)
  // tinyproxy answers a wrong password with 401.
  if (statusCode === 407 || statusCode === 401 || /authentication/i.test(message))
    return new SettingError(`${name} ${proxy.user === '' ? 'asks for a login' : 'refuses the login'}`)
  if (statusCode !== undefined) return new Error(`${name} answers ${statusCode}`)
  return Object.assign(new Error(`through ${name}: ${message.replaceAll(/\/\/\S*@/g, '//')}`), { code })
}

/** Advice for the operator about TLS errors, matched by the error's code or message. */
const ADVICE: readonly [words: RegExp, advice: () => string][] = [
  [/wrong version number|packet length too long/, () => 'the server does not speak TLS on that port'],
  [
    /CERT_(NOT_YET_VALID|HAS_EXPIRED)|certificate (is not yet valid|has expired)/,
    () => `the clock of this host shows ${new Date().toISOString()}`,
  ],
  [
    /unable to (verify the first|get (local )?issuer) certificate|self.signed certificate/,
    () => "add its CA to this host's certificates, and restart the peer",
  ],
]

/** Describes a network error to the operator. */
export function describeError(error: unknown): string {
  const { code, message } = error as NetworkError
  const advice = ADVICE.find(([words]) => words.test(`${String(code)} ${message}`))?.[1]()
  // Node's own advice is removed, because it refers to Node's command-line flags.
  const text = message
    .replace(/; if the root CA.*/, '')
    .replace(/.*:SSL routines:\w*:([^:]+):.*/s, 'TLS: $1')
    .replace(/^aborted$/, 'the connection broke off before the end of the answer')
    .trim()
    .slice(0, 300)
  return advice === undefined ? text : `${text}; ${advice}`
}
