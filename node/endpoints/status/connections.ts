/**
 * Bounds the connections of an HTTP server. A connection above `max` replaces the one that has been idle longest, so
 * clients that send nothing or never finish their headers or their TLS handshake cannot lock others out.
 */
import type { Server } from 'node:http'
import type { Socket } from 'node:net'

/** @returns Closes all connections, also those without a request so far. */
export function boundConnections(server: Server, max: number): () => void {
  /** By their remote end: with TLS the socket of a request is another object than that of its connection. */
  const open = new Map<string, Socket>()
  /** Without a request in progress; the longest idle first. */
  const idle = new Set<string>()
  server.on('connection', (socket) => {
    const end = endOf(socket)
    open.set(end, socket)
    idle.add(end)
    socket.on('close', () => {
      open.delete(end)
      idle.delete(end)
    })
    // This is the new connection itself when all others have requests in progress.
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
