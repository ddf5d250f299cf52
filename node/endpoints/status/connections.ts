/**
 * Bounds the connections of an HTTP server. A connection above `max` replaces the one that has been idle longest, so
 * clients that send nothing or never finish their headers or their TLS handshake cannot lock others out.
 */
import type { Server } from 'node:http'
import type { Socket } from 'node:net'

/**
 * Limits a server to `max` connections.
 * @returns The function that closes all connections, including those that have sent no request.
 */
export function boundConnections(server: Server, max: number): () => void {
  /**
   * The open sockets by remote address and port. The socket cannot be the key, because with TLS a request has another
   * socket object than its connection.
   */
  const open = new Map<string, Socket>()
  /** The connections without a request in progress, longest idle first. */
  const idle = new Set<string>()
  server.on('connection', (socket) => {
    const end = endOf(socket)
    open.set(end, socket)
    idle.add(end)
    socket.on('close', () => {
      open.delete(end)
      idle.delete(end)
    })
    // If all other connections have requests in progress, the new connection itself is closed.
    if (open.size > max) open.get(idle.values().next().value ?? '')?.destroy()
  })
  server.on('request', ({ socket }, response) => {
    const end = endOf(socket)
    idle.delete(end)
    response.on('close', () => {
      if (open.has(end)) idle.add(end)
    })
  })
  return () => open.forEach((socket) => socket.destroy())
}

const endOf = ({ remoteAddress = '', remotePort = 0 }: Socket): string => `${remoteAddress} ${remotePort}`
