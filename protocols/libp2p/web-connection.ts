/** Makes a WebSocket into a connection that libp2p can upgrade, with back-pressure in both directions. */
import { once } from 'node:events'
import type { Socket } from 'node:net'
import type { AbortOptions, Logger, MessageStreamDirection } from '@libp2p/interface'
import { AbstractMultiaddrConnection, type SendResult } from '@libp2p/utils'
import type { Multiaddr } from '@multiformats/multiaddr'
import { originOf, type WebPath } from '../web-addresses.ts'
import { MESSAGE_BYTES_MAX, type Opened, openWebSocket, type WebSocketTerms } from '../web/web-socket.ts'

type Data = Parameters<AbstractMultiaddrConnection['sendData']>[0]

/** An idle connection is pinged after this long, because nginx closes it after 60 s unless it is configured otherwise. */
const PING_MS = 45_000

export async function dialWebSocket(
  address: Multiaddr,
  path: WebPath,
  log: Logger,
  terms: WebSocketTerms,
): Promise<WebConnection> {
  const opened = await openWebSocket(new URL(path, originOf(address.toString())), terms)
  opened.socket.setTimeout(PING_MS).on('timeout', () => opened.webSocket.ping())
  return new WebConnection(opened, { remoteAddr: address, direction: 'outbound', log })
}

export class WebConnection extends AbstractMultiaddrConnection {
  /** The socket below the WebSocket. meter.ts reads its counters. */
  readonly socket: Socket
  readonly #webSocket: Opened['webSocket']

  constructor(
    { socket, webSocket }: Opened,
    terms: { remoteAddr: Multiaddr; direction: MessageStreamDirection; log: Logger },
  ) {
    super(terms)
    this.socket = socket
    this.#webSocket = webSocket
    webSocket.on('message', (data: Buffer) => this.onData(data))
    webSocket.on('error', (error) => this.abort(error))
    webSocket.once('close', () => this.onTransportClosed())
    socket.on('drain', () => this.safeDispatchEvent('drain'))
    webSocket.resume()
  }

  sendData(data: Data): SendResult {
    for (const part of data)
      for (let at = 0; at < part.length; at += MESSAGE_BYTES_MAX)
        this.#webSocket.send(part.subarray(at, at + MESSAGE_BYTES_MAX))
    return { sentBytes: data.byteLength, canSendMore: !this.socket.writableNeedDrain }
  }

  async sendClose(options?: AbortOptions): Promise<void> {
    if (this.socket.destroyed) return
    // The WebSocket's own closing handshake is skipped, because yamux has had one, and a dead link would delay it.
    this.socket.destroySoon()
    await once(this.socket, 'close', { ...(options?.signal && { signal: options.signal }) })
  }

  sendReset(): void {
    this.#webSocket.terminate()
  }

  sendPause(): void {
    this.#webSocket.pause()
  }

  sendResume(): void {
    this.#webSocket.resume()
  }
}
