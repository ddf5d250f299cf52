/**
 * The join listener: a separate libp2p node on its own port, with the peer's identity, where strangers ask to join. It
 * serves the join protocol only, so that a stranger never reaches any other. Connections, their duration and the
 * attempts a minute are bounded. It is open until the last token expires. See docs/internals/decisions/0004-join-door.md.
 */
import type { Connection, Stream } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { encodeFailure } from '../failure.ts'
import { failureOf, type Failure } from '../errors.ts'
import type { PeerId } from '../ids.ts'
import { failed, type Done, type Outcome } from '../outcome.ts'
import {
  ADDRESSES_MAX,
  joinAnswer,
  joinHello,
  PROTOCOL,
  type JoinHello,
  type JoinWelcome,
} from '../join/messages.ts'
import { WEB_PATHS, withWebAddress } from '../web-addresses.ts'
import { packFrame } from './frames.ts'
import { loadPrivateKey } from './identity.ts'
import { readFrames } from './inbound.ts'
import { sendOn } from './message-stream.ts'
import { listening } from './nat.ts'
import { reachable, startedOn } from './node.ts'
import { connectionManager, stack } from './stack.ts'
import type { WebListener } from './web-listener.ts'
import { webSockets } from './web-sockets.ts'

const CONNECTIONS_MAX = 8
/** The most connections from one address, so that one unknown client cannot block all others. */
const CONNECTIONS_PER_ADDRESS_MAX = 4
/** The longest lifetime of a connection, which is enough to commit an entry of the mesh group over a slow link. */
const CONNECTION_MS_MAX = 10_000
const ATTEMPTS_PER_MINUTE_MAX = { address: 5, all: 30 }
const MINUTE_MS = 60_000

export type JoinListener = {
  /** Returns up to ADDRESSES_MAX multiaddrs of the listener, with the peer id, for use in tokens. */
  addresses(): string[]
  close(): Promise<void>
}

export type JoinListenerConfig = {
  readonly privateKey: Uint8Array
  readonly listen: readonly string[]
  readonly announce?: readonly string[]
  readonly web?: WebListener | undefined
  readonly handler: (from: PeerId, hello: JoinHello, remoteAddress: string, reply: Done<JoinWelcome>) => void
}

/** @throws GodwitError ADDRESS_IN_USE */
export async function openJoinListener({
  privateKey,
  listen,
  announce = [],
  web,
  handler,
}: JoinListenerConfig): Promise<JoinListener> {
  const attempts = new Attempts()
  const open = new Map<string, number>()
  const libp2p = await startedOn(listen, () =>
    createLibp2p({
      ...stack,
      privateKey: loadPrivateKey(privateKey),
      transports: [...stack.transports, webSockets(WEB_PATHS.join, web)],
      addresses: { listen: [...listen], announce: [...announce], announceFilter: reachable },
      connectionManager: {
        ...connectionManager,
        maxConnections: CONNECTIONS_MAX,
        maxIncomingPendingConnections: CONNECTIONS_MAX,
      },
      connectionGater: { denyDialPeer: () => true },
      services: { listening },
    }),
  )
  libp2p.addEventListener('connection:open', ({ detail }) => limit(detail, open))
  await libp2p.handle(
    PROTOCOL,
    (stream, connection) => {
      const address = hostOf(connection.remoteAddr)
      const retryAfterMs = attempts.refuse(address, performance.now())
      const refusal: Failure | undefined =
        retryAfterMs > 0
          ? { code: 'RATE_LIMITED', what: 'join attempts', retryAfterMs: Math.ceil(retryAfterMs) }
          : undefined
      answerHello(stream, refusal, (hello, reply) =>
        handler(connection.remotePeer.toString(), hello, address, reply),
      )
    },
    { maxInboundStreams: 1 },
  )
  return {
    addresses: () => {
      libp2p.services.listening.confirm()
      const direct = libp2p.getMultiaddrs().map(String)
      return withWebAddress(direct, web?.address, libp2p.peerId.toString()).slice(0, ADDRESSES_MAX)
    },
    close: async () => {
      await libp2p.stop()
    },
  }
}

/** Bounds the duration of a connection and the number of connections from its address, which `open` counts. */
function limit(connection: Connection, open: Map<string, number>): void {
  const address = hostOf(connection.remoteAddr)
  const count = (open.get(address) ?? 0) + 1
  open.set(address, count)
  const timer = setTimeout(() => connection.abort(new Error('join timeout')), CONNECTION_MS_MAX)
  const closed = (): void => {
    const left = (open.get(address) ?? 1) - 1
    if (left > 0) open.set(address, left)
    else open.delete(address)
    clearTimeout(timer)
  }
  connection.addEventListener('close', closed, { once: true })
  const all = [...open.values()].reduce((sum, each) => sum + each, 0)
  if (count > CONNECTIONS_PER_ADDRESS_MAX || all > CONNECTIONS_MAX)
    connection.abort(new Error('too many peers are joining'))
}

/** Reads one hello and sends one answer. */
function answerHello(
  stream: Stream,
  refusal: Failure | undefined,
  ask: (hello: JoinHello, reply: Done<JoinWelcome>) => void,
): void {
  let isAnswered = false
  const reply = (outcome: Outcome<JoinWelcome>): void => {
    sendOn(stream, packFrame(answerOf(outcome)))
    stream
      .close({ signal: AbortSignal.timeout(CONNECTION_MS_MAX) })
      .catch((error: Error) => stream.abort(error))
  }
  const onFrame = (frame: Uint8Array): void => {
    if (isAnswered) return
    isAnswered = true
    if (refusal !== undefined) return reply(failed(refusal))
    let hello: JoinHello
    try {
      hello = joinHello.decode(frame)
    } catch (error) {
      return reply(failed(failureOf(error)))
    }
    ask(hello, reply)
  }
  readFrames(stream, { onFrame, onBad: () => {} })
}

/**
 * Encodes the answer to a hello, with as many peers as fit into a frame. The new peer learns the remaining peers from
 * the mesh's log.
 */
function answerOf(outcome: Outcome<JoinWelcome>): Uint8Array {
  if (!outcome.ok) return joinAnswer.encode({ kind: 'refused', failure: encodeFailure(outcome.failure) })
  const peers = outcome.value.peers.map((peer) => ({
    ...peer,
    addresses: peer.addresses.slice(0, ADDRESSES_MAX),
  }))
  for (let count = peers.length; ; count = Math.floor(count / 2)) {
    try {
      return joinAnswer.encode({
        kind: 'welcome',
        welcome: { ...outcome.value, peers: peers.slice(0, count) },
      })
    } catch (error) {
      const failure = failureOf(error)
      if (count === 0 || failure.code !== 'FRAME_TOO_LARGE') return answerOf(failed(failure))
    }
  }
}

/** Limits the join attempts per minute, for each address and in total. */
export class Attempts {
  #recent: { address: string; atMs: number }[] = []

  /** Counts an attempt and returns 0 if it is allowed. Otherwise returns how many ms to wait. */
  refuse(address: string, nowMs: number): number {
    this.#recent = this.#recent.filter(({ atMs }) => atMs > nowMs - MINUTE_MS)
    const own = this.#recent.filter((attempt) => attempt.address === address)
    const { address: ownMax, all: allMax } = ATTEMPTS_PER_MINUTE_MAX
    const first = own.length >= ownMax ? own[0] : this.#recent.length >= allMax ? this.#recent[0] : undefined
    if (first !== undefined) return first.atMs + MINUTE_MS - nowMs
    this.#recent.push({ address, atMs: nowMs })
    return 0
  }
}

const hostOf = (address: Multiaddr): string => address.toString().split('/').slice(1, 3).join('/')
