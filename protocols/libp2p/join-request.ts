/** The joiner's side of a join: dials the join listener that a token names (join-listener.ts), and sends one hello. */
import type { Connection, Stream } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { failureOf } from '../errors.ts'
import { decodeFailure } from '../failure.ts'
import {
  ADDRESSES_MAX,
  joinAnswer,
  joinHello,
  type JoinHello,
  type JoinWelcome,
  PROTOCOL,
} from '../join/messages.ts'
import type { Token } from '../join/token.ts'
import { DIAL_MS_MAX } from '../limits.ts'
import { failed, ok, type Outcome } from '../outcome.ts'
import { SMALL_PACKETS_ADVICE } from '../wording/small-packets-advice.ts'
import { isWebAddress, originOf, WEB_PATHS } from '../web-addresses.ts'
import { SILENT } from '../web/web-socket.ts'
import { NEXT_MS } from './address-race.ts'
import { type Dialler, dialler } from './dialler.ts'
import { packFrame } from './frames.ts'
import { loadPrivateKey } from './identity.ts'
import { readFrames } from './inbound.ts'
import { SmallPackets } from './small-packets.ts'
import { connectionManager, diallingTransports, stack } from './stack.ts'
import { dialMsFor } from './web-sockets.ts'

export type JoinRequest = {
  readonly token: Token
  readonly privateKey: Uint8Array
  readonly hello: JoinHello
  readonly timeoutMs: number
  /** Called if the join listener could be reached only with small packets. */
  readonly onSmallPackets?: (() => void) | undefined
}

/** Asks to join. The key of the join listener must match the id of the token's issuer. */
export async function requestJoin({
  token,
  privateKey,
  hello,
  timeoutMs,
  onSmallPackets,
}: JoinRequest): Promise<Outcome<JoinWelcome>> {
  const startedMs = performance.now()
  const signal = AbortSignal.timeout(timeoutMs)
  const smallPackets = new SmallPackets()
  const libp2p = await createLibp2p({
    ...stack,
    transports: diallingTransports(WEB_PATHS.join, smallPackets),
    privateKey: loadPrivateKey(privateKey),
    connectionManager,
    connectionGater: { denyInboundConnection: () => true },
    services: { dialler },
  })
  let isConnected = false
  try {
    const dial = (): Promise<Connection> => dialJoinListener(libp2p.services.dialler, token, signal)
    const connection = await dial().catch((error: unknown) => {
      if (!smallPackets.suspects(token.issuer)) throw error
      return dial()
    })
    const stream = await connection.newStream(PROTOCOL, { signal })
    isConnected = true
    const addresses = hello.addresses.slice(0, ADDRESSES_MAX)
    const answer = await answerTo(stream, joinHello.encode({ ...hello, addresses }), signal)
    if (smallPackets.isNarrow(connection)) onSmallPackets?.()
    return answer
  } catch (error) {
    const failure = failureOf(error)
    if (failure.code !== 'INTERNAL' && failure.code !== 'IO') return failed(failure)
    const next = smallPackets.suspects(token.issuer) ? STALLED : adviceOnProxy(token, error)
    return failed({
      code: 'PEER_UNREACHABLE',
      peer: token.issuer,
      afterMs: Math.round(performance.now() - startedMs),
      ...(!isConnected && { tried: token.addresses.map((address) => describeDial(address, error)) }),
      ...(!isConnected && next !== undefined && { next }),
    })
  } finally {
    await libp2p.stop()
  }
}

const STALLED =
  'a connection was accepted, but its handshake stalled. A firewall that inspects traffic does that, and so does a path ' +
  `that drops large packets. For the second cause: ${SMALL_PACKETS_ADVICE}`

/** The description of a failed dial for each system error code. */
const DIAL_ERRORS: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'refused the connection',
  EHOSTUNREACH: 'cannot be reached from this host',
  ENETUNREACH: 'cannot be reached from this host',
  ENOTFOUND: 'is a name that this host cannot resolve',
  EAI_AGAIN: 'is a name that this host cannot resolve',
}

type DialError = {
  readonly code?: string
  readonly address?: string
  readonly port?: number
  readonly hostname?: string
  /** The URL of a WebSocket that could not be opened, without its path. */
  readonly origin?: string
  readonly isOfProxy?: boolean
  readonly message?: string
}

const errorsIn = (error: unknown): readonly DialError[] =>
  error instanceof AggregateError ? error.errors : [error as DialError]

/** Returns the advice for a failed join if the cause may be this host's proxy, or the lack of one. */
function adviceOnProxy({ addresses }: Token, error: unknown): string | undefined {
  const faults = errorsIn(error).filter(({ origin }) => origin !== undefined)
  if (faults.some(({ isOfProxy }) => isOfProxy))
    return "check this host's proxy: https_proxy in /etc/environment has the form http://USER:PASSWORD@HOST:PORT"
  if (addresses.some(isWebAddress) && faults.every(({ message }) => message === SILENT))
    return 'if this site must use a proxy, set https_proxy on this host; otherwise run godwit doctor on that peer'
  return undefined
}

/** Describes why one address of a join listener failed, such as `192.0.2.7 port 4711 did not answer`. */
function describeDial(address: string, error: unknown): string {
  const [, kind = '', host = '', , port = ''] = address.split('/')
  const errors = errorsIn(error)
  if (isWebAddress(address)) {
    const origin = originOf(address)
    return `${origin}: ${errors.find((each) => each.origin === origin)?.message ?? SILENT}`
  }
  const own = errors.find(
    (each) =>
      each.hostname === host ||
      (each.port === Number(port) && (each.address === host || kind.startsWith('dns'))),
  )
  return `${host} port ${port} ${DIAL_ERRORS[own?.code ?? ''] ?? SILENT}`
}

function dialJoinListener(dialler: Dialler, token: Token, signal: AbortSignal): Promise<Connection> {
  // Any peer id in an address is replaced with that of the token's issuer, because the issuer must be the peer that
  // answers.
  const addresses = token.addresses.map((address) =>
    multiaddr(`${address.replace(/\/p2p\/.*$/, '')}/p2p/${token.issuer}`),
  )
  // Each address gets DIAL_MS_MAX from the moment it is dialled.
  const dialMs = dialMsFor(addresses, DIAL_MS_MAX + NEXT_MS * addresses.length)
  return dialler.dial(addresses, { signal: AbortSignal.any([signal, AbortSignal.timeout(dialMs)]) })
}

function answerTo(stream: Stream, hello: Uint8Array, signal: AbortSignal): Promise<Outcome<JoinWelcome>> {
  return new Promise((resolve, reject) => {
    const onFrame = (frame: Uint8Array): void => {
      try {
        const answer = joinAnswer.decode(frame)
        resolve(answer.kind === 'welcome' ? ok(answer.welcome) : failed(decodeFailure(answer.failure)))
      } catch (error) {
        reject(error)
      }
    }
    readFrames(stream, { onFrame, onBad: (why) => reject(new Error(why)) })
    stream.addEventListener('close', () => reject(new Error('the join listener closed the connection')), {
      once: true,
    })
    stream.addEventListener('end', () => reject(new Error('the join listener closed the connection')), {
      once: true,
    })
    signal.addEventListener('abort', () => reject(new Error('no answer')), { once: true })
    stream.send(packFrame(hello))
  })
}
