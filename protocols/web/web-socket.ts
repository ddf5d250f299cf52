/**
 * Opens a WebSocket to another peer, through the host's proxy if it has one.
 *
 * The server's certificate is not checked. Peers prove their keys to each other inside the WebSocket, so the outer TLS
 * only gets the connection through a firewall. A check would lock out a box whose clock is wrong, or whose firewall
 * replaces certificates.
 */
import { connect, type NetConnectOpts, type Socket } from 'node:net'
import { WebSocket } from 'ws'
import { WEB_PREFIX } from '../web-addresses.ts'
import { webSettings } from './host-settings.ts'
import { bareHost, proxyFor } from './proxies.ts'
import { describeError, throughProxy } from './request.ts'

/** The message for a server that has not answered in time. */
export const SILENT = 'did not answer'
export const MESSAGE_BYTES_MAX = 64 * 1024
/** Compression is off, because the messages are ciphertext. */
export const WEB_SOCKET_OPTIONS = { maxPayload: MESSAGE_BYTES_MAX, perMessageDeflate: false }

/** An open WebSocket. It is paused, so that no message arrives before its owner listens. */
export type Opened = { readonly webSocket: WebSocket; readonly socket: Socket }

export type WebSocketTerms = {
  readonly signal: AbortSignal
  /** Returns the options for a socket that sends small packets. It is not used with a proxy. */
  readonly smallPackets?: ((host: string) => Promise<Partial<NetConnectOpts>>) | undefined
  /** Called when the server has accepted a direct TCP connection. */
  readonly onConnect?: () => void
}

/** A WebSocket could not be opened. The message is for the operator. */
class WebSocketError extends Error {
  readonly origin: string
  /** Whether the attempt has failed at this host's proxy or its setting, before the server has answered. */
  readonly isOfProxy: boolean

  constructor(url: URL, cause: unknown, isOfProxy: boolean) {
    super(describeError(cause), { cause })
    this.origin = url.origin
    this.isOfProxy = isOfProxy
  }
}

/** The likely causes of the HTTP statuses with which a reverse proxy or the peer behind it refuses a WebSocket. */
const CAUSES: Readonly<Record<number, string>> = {
  404: `its reverse proxy must pass ${WEB_PREFIX} on to the peer, with the path unchanged`,
  426: 'its reverse proxy must pass the headers Upgrade and Connection on, with HTTP/1.1',
  502: 'its reverse proxy does not reach the peer',
  503: 'the peer is starting, or has no valid join token',
}

/** @throws WebSocketError */
export async function openWebSocket(url: URL, terms: WebSocketTerms): Promise<Opened> {
  const { signal } = terms
  const settings = webSettings()
  // This begins as true, because an invalid setting makes `proxyFor` throw.
  let isOfProxy = true
  try {
    const isDirect = proxyFor(url, settings) === undefined
    isOfProxy = !isDirect
    const answer = await throughProxy(url, { settings, signal, trustsAnyone: true }, async (options) =>
      upgrade(url, { ...options, ...(isDirect && { socket: await directSocket(url, terms) }) }, signal),
    )
    if (typeof answer !== 'number') return answer
    isOfProxy = false
    throw new Error(`answers with HTTP status ${answer}: ${CAUSES[answer] ?? CAUSES[404]}`)
  } catch (error) {
    throw new WebSocketError(url, signal.aborted ? new Error(SILENT) : error, isOfProxy)
  }
}

async function directSocket(url: URL, { onConnect, signal, smallPackets }: WebSocketTerms): Promise<Socket> {
  const host = bareHost(url)
  const socket = connect({ ...(await smallPackets?.(host)), host, port: Number(url.port || 443) })
  // The TLS socket on top reports the errors.
  socket.on('error', () => {}).once('connect', () => onConnect?.())
  return signal.aborted ? socket.destroy() : socket
}

/** Resolves to the WebSocket, or to the HTTP status of a server that refuses it. */
function upgrade(
  url: URL,
  options: { timeout?: number | undefined },
  signal: AbortSignal,
): Promise<Opened | number> {
  // The package ws ignores `timeout`, so it gets that value as `handshakeTimeout`. A connection to a silent proxy would
  // otherwise never close.
  const webSocket = new WebSocket(url, {
    ...options,
    ...WEB_SOCKET_OPTIONS,
    handshakeTimeout: options.timeout,
  })
  const abort = (): void => webSocket.terminate()
  signal.addEventListener('abort', abort, { once: true })
  if (signal.aborted) abort()
  return new Promise<Opened | number>((resolve, reject) => {
    webSocket.on('error', reject)
    webSocket.once('unexpected-response', (_, { statusCode = 0 }) => {
      resolve(statusCode)
      abort()
    })
    webSocket.once('upgrade', ({ socket }) =>
      webSocket.once('open', () => {
        webSocket.pause()
        resolve({ webSocket, socket })
      }),
    )
  }).finally(() => signal.removeEventListener('abort', abort))
}
