/**
 * Connections of operators from machines that run no peer: TLS 1.3 on a port of its own, where each end proves its id with the same
 * certificate as in libp2p's handshake (certificate.ts). What the connection is for is negotiated as its protocol (ALPN).
 *
 * The handshake accepts any key. So the number and the duration of connections that are not `admitted` yet are limited.
 */
import { type AddressInfo, isIP, type Socket } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { connect, createServer, type Server, type TLSSocket } from 'node:tls'
import { GodwitError } from '../errors.ts'
import type { PeerId } from '../ids.ts'
import { issueCertificate, verifyCertificate } from './certificate.ts'
import { loadPrivateKey } from './identity.ts'
import { startedOn } from './node.ts'

/** A connection carries commands (`control`), the bytes of a file that a command names (`file`), or a token (`login`). */
const PURPOSES = ['control', 'file', 'login'] as const
export type Purpose = (typeof PURPOSES)[number]

const protocolOf = (purpose: Purpose): string => `godwit-${purpose}/1`
const TLS = { minVersion: 'TLSv1.3', maxVersion: 'TLSv1.3', rejectUnauthorized: false } as const

/**
 * The time that a client has for the handshake and its first request before it is admitted. Committing an entry of the
 * mesh's group over a slow link takes as long.
 */
const STRANGER_MS_MAX = 10_000
const STRANGERS_MAX = { address: 4, all: 16 }
/** The TCP keep-alive delay, which detects a dead link, for example to a laptop that was closed. */
const KEEP_ALIVE_MS = 30_000
/**
 * How a refused connection is retried. A peer opens the port up to a second after it has learned of a token or an
 * operator.
 */
const OPENING = { withinMs: 2_000, everyMs: 100 }

export type Caller = {
  readonly id: PeerId
  readonly purpose: Purpose
  readonly address: string
  readonly socket: Socket
  /** Marks the caller as admitted, which lifts the time limit of its connection. */
  admitted(): void
}

export type OperatorPort = { readonly ports: readonly number[]; close(): Promise<void> }

/** @throws GodwitError ADDRESS_IN_USE or USAGE */
export async function openOperatorPort(
  privateKey: Uint8Array,
  listen: readonly string[],
  called: (caller: Caller) => void,
): Promise<OperatorPort> {
  const certificate = await issueCertificate(loadPrivateKey(privateKey))
  /** The address of each connection that is not admitted, by its remote end. */
  const strangers = new Map<string, string>()
  const open = new Set<Socket>()
  const accept = (raw: Socket): void => {
    const end = endOf(raw)
    const address = raw.remoteAddress ?? ''
    const near = [...strangers.values()].filter((each) => each === address).length
    if (strangers.size >= STRANGERS_MAX.all || near >= STRANGERS_MAX.address) return void raw.destroy()
    open.add(raw)
    strangers.set(end, address)
    const timer = setTimeout(() => strangers.has(end) && raw.destroy(), STRANGER_MS_MAX)
    raw.on('close', () => {
      clearTimeout(timer)
      strangers.delete(end)
      open.delete(raw)
    })
  }
  const secured = (socket: TLSSocket): void => {
    // Errors may also follow after the handshake.
    socket.on('error', () => socket.destroy())
    socket.setKeepAlive(true, KEEP_ALIVE_MS)
    const purpose = PURPOSES.find((each) => protocolOf(each) === socket.alpnProtocol)
    const end = endOf(socket)
    const address = socket.remoteAddress ?? ''
    verifyCertificate(socket.getPeerCertificate().raw).then(
      (id) => {
        if (purpose === undefined) return socket.destroy()
        const admitted = (): void => void strangers.delete(end)
        return called({ id: id.toString(), purpose, address, socket, admitted })
      },
      () => socket.destroy(),
    )
  }
  const servers: Server[] = []
  const hasIpv4 = listen.some((address) => address.startsWith('/ip4/'))
  const close = async (): Promise<void> => {
    const closed = servers.map((server) => new Promise<void>((resolve) => server.close(() => resolve())))
    for (const socket of open) socket.destroy()
    await Promise.all(closed)
  }
  try {
    for (const address of listen) {
      const server = createServer({
        ...TLS,
        ...certificate,
        requestCert: true,
        ALPNProtocols: PURPOSES.map(protocolOf),
        handshakeTimeout: STRANGER_MS_MAX,
      })
      server
        .on('connection', accept)
        .on('secureConnection', secured)
        .on('tlsClientError', () => {})
      servers.push(server)
      await startedOn([address], () => listening(server, address, hasIpv4))
    }
  } catch (error) {
    await close()
    throw error
  }
  return { ports: servers.map((server) => (server.address() as AddressInfo).port), close }
}

const endOf = ({ remoteAddress = '', remotePort = 0 }: Socket): string => `${remoteAddress} ${remotePort}`

function listening(server: Server, address: string, hasIpv4: boolean): Promise<void> {
  const [, kind, host = '', , port = ''] = address.split('/')
  return new Promise((resolve, reject) => {
    server.once('error', reject)
    // Without `ipv6Only`, `::` would also take the IPv4 port, which has its own listener.
    server.listen({ host, port: Number(port), ipv6Only: kind === 'ip6' && hasIpv4 }, resolve)
  })
}

export type Dial = {
  readonly privateKey: Uint8Array
  /** The addresses to dial, as `host:port`. The first that answers is used. */
  readonly addresses: readonly string[]
  readonly purpose: Purpose
  readonly timeoutMs: number
}

/** @throws GodwitError PEER_UNREACHABLE */
export async function dialOperatorPort(dial: Dial): Promise<{ socket: TLSSocket; id: PeerId }> {
  const certificate = await issueCertificate(loadPrivateKey(dial.privateKey))
  const startMs = performance.now()
  const passedMs = (): number => Math.round(performance.now() - startMs)
  let isReached = false
  const reach = (address: string): ReturnType<typeof securedTo> =>
    securedTo(address, certificate, dial).catch(async (error: NodeJS.ErrnoException) => {
      if (error.code !== 'ECONNREFUSED' || passedMs() >= OPENING.withinMs) throw error
      await delay(OPENING.everyMs)
      if (isReached) throw error
      return reach(address)
    })
  const tries = dial.addresses.map(reach)
  const first = await Promise.any(tries).catch(() => {
    throw new GodwitError({ code: 'PEER_UNREACHABLE', peer: dial.addresses.join(', '), afterMs: passedMs() })
  })
  isReached = true
  for (const each of tries)
    each.then(
      ({ socket }) => socket !== first.socket && socket.destroy(),
      () => {},
    )
  return first
}

async function securedTo(
  address: string,
  certificate: { cert: string; key: string },
  { purpose, timeoutMs }: Dial,
): Promise<{ socket: TLSSocket; id: PeerId }> {
  const [, host = '', port = ''] = /^\[?(.*?)\]?:(\d+)$/.exec(address) ?? []
  const socket = connect({
    ...TLS,
    ...certificate,
    host,
    port: Number(port),
    ...(isIP(host) === 0 && { servername: host }),
    ALPNProtocols: [protocolOf(purpose)],
  })
  const timer = setTimeout(() => socket.destroy(new Error('no answer')), timeoutMs)
  try {
    await new Promise<void>((resolve, reject) => {
      socket.once('secureConnect', resolve)
      socket.on('error', reject)
      socket.once('close', () => reject(new Error('closed')))
    })
    const id = await verifyCertificate(socket.getPeerCertificate().raw)
    socket.setKeepAlive(true, KEEP_ALIVE_MS)
    return { socket, id: id.toString() }
  } catch (error) {
    socket.destroy()
    throw error
  } finally {
    clearTimeout(timer)
  }
}
