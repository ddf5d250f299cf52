/**
 * The server that accepts WebSockets for the peer and for its join listener, on one port. It speaks plain HTTP to a
 * reverse proxy, and HTTPS with a certificate of its own to a client that begins with TLS. It serves nothing else.
 */
import { once } from 'node:events'
import { createServer as createHttpServer, type IncomingMessage, STATUS_CODES } from 'node:http'
import { createServer, isIP, type Socket } from 'node:net'
import { createServer as createTlsServer } from 'node:tls'
import type { Logger, MultiaddrConnection } from '@libp2p/interface'
import { isPrivateIp } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { WebSocketServer } from 'ws'
import { DIAL_MS_MAX } from '../limits.ts'
import { WEB_PATHS, type WebPath } from '../web-addresses.ts'
import { bareHost } from '../web/proxies.ts'
import { WEB_SOCKET_OPTIONS } from '../web/web-socket.ts'
import { issueCertificate } from './certificate.ts'
import { loadPrivateKey, newPrivateKey } from './identity.ts'
import { startedOn } from './node.ts'
import { WebConnection } from './web-connection.ts'

export type WebListener = {
  /** The multiaddr at which other peers reach this listener, without a peer id. */
  readonly address: string
  /** Passes the connections for a path to `accept`, until the returned function is called. */
  serve(path: WebPath, log: Logger, accept: (connection: MultiaddrConnection) => void): () => void
  close(): Promise<void>
}

type Served = { readonly log: Logger; readonly accept: (connection: MultiaddrConnection) => void }

/** The most sockets that have not opened a WebSocket yet. One more closes the oldest, so idle clients lock nobody out. */
const WAITING_MAX = 256
/** The first byte of a TLS handshake. No HTTP request begins with it. */
const TLS_HANDSHAKE = 0x16

/**
 * Listens on `listen`, which is `ADDRESS:PORT`.
 * @throws GodwitError ADDRESS_IN_USE, or USAGE for an address that this host lacks.
 */
export async function openWebListener(address: string, listen: string): Promise<WebListener> {
  const served = new Map<string, Served>()
  const sockets = new Set<Socket>()
  const waiting = new Map<string, Socket>()
  const webSockets = new WebSocketServer({ ...WEB_SOCKET_OPTIONS, noServer: true, clientTracking: false })
  const isKnown = ({ url }: IncomingMessage): boolean => Object.values(WEB_PATHS).some((path) => path === url)

  const http = createHttpServer((request, response) => {
    response.writeHead(isKnown(request) ? 426 : 404, { connection: 'close' }).end()
  })
  http.on('upgrade', (request: IncomingMessage, socket: Socket, head: Buffer) => {
    const { accept, log } = served.get(request.url ?? '') ?? {}
    if (accept === undefined || log === undefined) return refuse(socket, isKnown(request) ? 503 : 404)
    const client = clientOf(request)
    if (client === undefined) return void socket.destroy()
    webSockets.handleUpgrade(request, socket, head, (webSocket) => {
      waiting.delete(endsOf(socket))
      // The port is 0, because a reverse proxy does not pass it on, and because nobody can dial this address.
      const remoteAddr = multiaddr(`/ip${isIP(client)}/${client}/tcp/0`)
      accept(new WebConnection({ socket, webSocket }, { remoteAddr, direction: 'inbound', log }))
    })
  })
  // The certificate is made with a key of its own, so that it tells a stranger nothing about the peer.
  const certificate = await issueCertificate(loadPrivateKey(newPrivateKey()))
  const tls = createTlsServer(certificate, (socket) => http.emit('connection', socket))

  const server = createServer((socket) => {
    const ends = endsOf(socket)
    const isWaiting = (): boolean => waiting.get(ends) === socket
    if (waiting.size >= WAITING_MAX) waiting.values().next().value?.destroy()
    sockets.add(socket)
    waiting.set(ends, socket)
    const timer = setTimeout(() => isWaiting() && socket.destroy(), DIAL_MS_MAX)
    socket.on('error', () => {})
    socket.once('close', () => {
      clearTimeout(timer)
      sockets.delete(socket)
      if (isWaiting()) waiting.delete(ends)
    })
    socket.once('data', (first: Buffer) => {
      socket.pause().unshift(first)
      if (first[0] === TLS_HANDSHAKE) return void tls.emit('connection', socket)
      http.emit('connection', socket)
      socket.resume()
    })
  })
  const [, hostname = '', port] = /^(.*):(\d+)$/.exec(listen) ?? []
  await startedOn([listen], () => once(server.listen(Number(port), bareHost({ hostname })), 'listening'))
  // An error of a listening server concerns one connection that could not be accepted.
  server.on('error', () => {})
  return {
    address,
    serve(path, log, accept) {
      const entry = { log, accept }
      served.set(path, entry)
      return () => void (served.get(path) === entry && served.delete(path))
    },
    async close() {
      for (const socket of sockets) socket.destroy()
      await once(server.close(), 'close')
    },
  }
}

const endsOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`

function refuse(socket: Socket, status: number): void {
  socket.on('error', () => {})
  socket.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n`)
}

/**
 * Returns the client's IP address, by which join attempts are limited and clones are named. X-Forwarded-For counts only
 * from a private address, where a reverse proxy would be, and only with its last entry, which that proxy has added.
 */
function clientOf({ headers, socket }: IncomingMessage): string | undefined {
  const plain = (address = ''): string => address.trim().replace(/^::ffff:(?=\d+\.)|%.*/g, '')
  const direct = plain(socket.remoteAddress)
  const forwarded = plain(String(headers['x-forwarded-for']).split(',').at(-1))
  return [isPrivateIp(direct) === true ? forwarded : '', direct].find((address) => isIP(address) !== 0)
}
