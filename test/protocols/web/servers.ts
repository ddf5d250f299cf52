/** Web servers and proxies on loopback. A proxy leads every name to one server, so no test needs a name server. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer, request, type RequestListener } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import {
  type AddressInfo,
  connect,
  createServer as createTcpServer,
  type Server,
  type Socket,
} from 'node:net'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'

/** Signed by itself, for images.example.org, localhost and 127.0.0.1, with its key. */
export const CERTIFICATE = join(import.meta.dirname, '../../fixtures/certificates/web-server.pem')
const TLS = { cert: readFileSync(CERTIFICATE), key: readFileSync(CERTIFICATE) }

/** @returns Its port. */
export async function listening(t: ExecutionContext, server: Server): Promise<number> {
  const sockets: Socket[] = []
  server.on('connection', (socket: Socket) => sockets.push(socket.on('error', () => {})))
  t.teardown(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return (server.address() as AddressInfo).port
}

export const webServer = (t: ExecutionContext, serve: RequestListener, isTls = false): Promise<number> =>
  listening(t, isTls ? createTlsServer(TLS, serve) : createServer(serve))

/** `asked`: the target of each request that it has passed on. */
export type TestProxy = { readonly port: number; readonly asked: string[] }

/** @param login `user:password`, if it asks for one. */
export async function httpProxy(
  t: ExecutionContext,
  to: number,
  login?: string,
  isTls = false,
): Promise<TestProxy> {
  const asked: string[] = []
  const expected = login === undefined ? undefined : `Basic ${Buffer.from(login).toString('base64')}`
  const pass: RequestListener = (incoming, response) => {
    const { headers, method, url = '' } = incoming
    if (headers['proxy-authorization'] !== expected) return void response.writeHead(407).end()
    asked.push(url)
    const { pathname, search } = new URL(url)
    const options = { host: '127.0.0.1', port: to, path: pathname + search, method, headers }
    incoming.pipe(
      request(options, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
      ).on('error', () => response.destroy()),
    )
  }
  const server = isTls ? createTlsServer(TLS, pass) : createServer(pass)
  server.on('connect', ({ headers, url = '' }, socket: Socket) => {
    if (headers['proxy-authorization'] !== expected) return void socket.end('HTTP/1.1 407 Login\r\n\r\n')
    asked.push(url)
    socket.write('HTTP/1.1 200 OK\r\n\r\n')
    tunnel(socket, to)
  })
  return { port: await listening(t, server), asked }
}

/** SOCKS 5 without a login, for names. */
export async function socksProxy(t: ExecutionContext, to: number): Promise<TestProxy> {
  const asked: string[] = []
  const server = createTcpServer((socket) =>
    socket.once('data', () => {
      socket.write(Buffer.from([5, 0]))
      socket.once('data', (order: Buffer) => {
        asked.push(`${order.toString('latin1', 5, order.length - 2)}:${order.readUInt16BE(order.length - 2)}`)
        socket.write(Buffer.from([5, 0, 0, 1, 0, 0, 0, 0, 0, 0]))
        tunnel(socket, to)
      })
    }),
  )
  return { port: await listening(t, server), asked }
}

function tunnel(socket: Socket, to: number): void {
  const far = connect(to, '127.0.0.1').on('error', () => socket.destroy())
  socket
    .on('error', () => far.destroy())
    .pipe(far)
    .pipe(socket)
}
