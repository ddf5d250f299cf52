/**
 * Negotiates a tunnel in one round of offer and answer, at both ends (protocols/tunnel/messages.ts). The first round
 * uses no relay, so that the first packet does not wait for one. A tunnel has one round at a time, because two
 * WireGuard handshakes that cross both fail.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import { answerOf, type Codec } from '../../../../protocols/codec.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import type { Transport } from '../../../../protocols/transport.ts'
import {
  type Offer,
  PACKETS,
  PROTOCOL,
  type TunnelParameters,
  type TunnelAsk,
  tunnelAsk,
  tunnelFrame,
  type TunnelPath,
  tunnelSeen,
  tunnelTerms,
} from '../../../../protocols/tunnel/messages.ts'
import { attempt, poll, type Routine, waitFor } from '../../../base/routine.ts'
import type { OwnEnd } from '../../../drivers/network/tunnel-devices.ts'
import type { MeshState } from '../../../state/mesh.ts'
import { hostsOf, relaysOf, relaysToTry } from './candidates.ts'
import type { PacketWindow } from './packet-window.ts'
import { agree, endRound, isBetter, PROBE_MS, recheck, type Tunnel, workingPath } from './path-rules.ts'

/** The timeout for opening a tunnel to a relay, which may have to create its devices first. */
const RELAY_MS = 5_000
const ASK_MS = 2 * RELAY_MS
/**
 * The most hosts that are asked to relay a tunnel in one round of its negotiation. Hosts that lack the required
 * programs refuse at once.
 */
const RELAYS_MAX = 16

type Round = { isOffered?: boolean; relay?: PeerId }
export type OpenTunnel = Tunnel & {
  readonly window: PacketWindow
  udpBytes: number
  /** The tunnel's negotiation round (an offer and its answer) that is in progress. */
  current?: Round | undefined
}

export type RoundHost = {
  readonly clock: Clock
  readonly transport: Transport
  readonly tunnels: ReadonlyMap<PeerId, OpenTunnel>
  peers(): MeshState['peers']
  reaches(peer: PeerId): boolean
  open(peer: PeerId): OpenTunnel
  isRelay(peer: PeerId): boolean
  apply(): Routine<OwnEnd | undefined>
  probe(peer: PeerId, path: TunnelPath): void
  /** Performs the effects that are due for a tunnel. */
  step(tunnel: OpenTunnel): void
}

type Relayed = Pick<TunnelParameters, 'relay' | 'seen'>

export function* offer(host: RoundHost, tunnel: OpenTunnel): Routine {
  const { peer } = tunnel
  const round: Round = (tunnel.current = {})
  const outcome = yield* attempt(negotiate(host, tunnel, round))
  if (tunnel.current !== round) return
  Object.assign(tunnel, { current: undefined, failure: outcome.ok ? undefined : outcome.failure })
  endRound(tunnel, host.clock.nowMs(), host.transport.rttMs(peer) ?? 0, outcome.ok ? 'asked' : 'failed')
  host.step(tunnel)
  if (outcome.ok) host.transport.send(peer, PACKETS, tunnelFrame.encode({ kind: 'knock' }))
}

/**
 * Offers a WireGuard tunnel to the other host, and configures the tunnel with the answer. It ends early if the tunnel
 * is removed, or if an offer from the other host replaces this round of negotiation.
 */
function* negotiate(host: RoundHost, tunnel: OpenTunnel, round: Round): Routine {
  const { peer } = tunnel
  const own = (yield* host.apply()) ?? refuse(busy(peer))
  const relayed = yield* findRelay(host, tunnel, round, relaysFor(host, tunnel))
  if (tunnel.current !== round) return
  round.isOffered = true
  const path = workingPath(tunnel)
  const offered = { ...own, ...relayed, ...(path && { path }), carries: tunnel.isWanted || tunnel.carries }
  const needsRelay = host.isRelay(peer)
  host.transport.prepare(peer, PACKETS)
  const question: Offer = { kind: 'offer', ...offered, round: tunnel.round, needsRelay }
  const terms = yield* ask(host, peer, question, tunnelTerms)
  if (tunnel.current !== round) return
  if (isTaken(host, peer, terms.key) || (terms.relay ?? round.relay) !== round.relay) refuse(busy(peer))
  if ((yield* setUp(host, tunnel, terms)) === undefined) refuse(busy(peer))
}

export function* answer(host: RoundHost, tunnel: OpenTunnel, offered: Offer): Routine<TunnelParameters> {
  const { peer } = tunnel
  const { self } = host.transport
  const { key, port, seen, carries } = offered
  // If both hosts offer each other a tunnel at the same time, the offer of the host with the lower id wins.
  if ((tunnel.current?.isOffered === true && self < peer) || isTaken(host, peer, key)) refuse(busy(self))
  const round: Round = (tunnel.current = {})
  const relays = Object.keys(host.peers()).filter((id) => id === offered.relay && id !== self && id !== peer)
  host.transport.prepare(peer, PACKETS)
  const relayed = yield* findRelay(host, tunnel, round, relays)
  const path = yield* pathToKeep(host, tunnel, offered)
  if (tunnel.current !== round) refuse(busy(self))
  const agreed = { carries, ...(path && { path }), ...(relayed.relay && { relay: relayed.relay }) }
  tunnel.round = offered.round
  try {
    const own = yield* setUp(host, tunnel, { ...agreed, key, port, ...(seen && { seen }) })
    return own === undefined ? refuse(busy(self)) : { ...agreed, ...relayed, ...own }
  } finally {
    if (tunnel.current === round) Object.assign(tunnel, { current: undefined, failure: undefined })
    endRound(tunnel, host.clock.nowMs(), host.transport.rttMs(peer) ?? 0, 'answered')
  }
}

export function ask<T>(host: RoundHost, peer: PeerId, question: TunnelAsk, kind: Codec<T>): Routine<T> {
  const frame = tunnelAsk.encode(question)
  return waitFor((done) =>
    host.transport.request(peer, PROTOCOL, frame, ASK_MS, (outcome) => done(answerOf(kind, outcome))),
  )
}

function* setUp(host: RoundHost, tunnel: OpenTunnel, terms: TunnelParameters): Routine<OwnEnd | undefined> {
  const { peer } = tunnel
  agree(tunnel, terms, hostsOf(host.peers()[peer]?.addresses ?? [], host.transport.hostOf?.(peer)))
  return yield* host.apply()
}

/**
 * Returns the tunnel's path that a negotiation round leaves untouched. A local path that is better than the offered
 * path is probed first, because the offer may have been delayed while the link was down, and the local path may work
 * again.
 */
function* pathToKeep(host: RoundHost, tunnel: Tunnel, offered: Offer): Routine<TunnelPath | undefined> {
  if (offered.key !== tunnel.key) return undefined
  if (tunnel.path === undefined || !isBetter(tunnel.path, offered.path)) return offered.path
  const before = tunnel.echoedMs
  host.probe(tunnel.peer, tunnel.path)
  const limitMs = PROBE_MS + Math.min(tunnel.rttMs ?? 0, PROBE_MS)
  const hasEchoed = yield* poll(limitMs, () => tunnel.echoedMs > before)
  return hasEchoed ? tunnel.path : offered.path
}

function relaysFor(host: RoundHost, tunnel: OpenTunnel): PeerId[] {
  if (!tunnel.carries || tunnel.round === 0 || (tunnel.failure !== undefined && !tunnel.isUp)) return []
  const { transport } = host
  const isUsable = (peer: PeerId): boolean =>
    peer !== transport.self && peer !== tunnel.peer && host.reaches(peer)
  const relays = relaysOf(host.peers(), isUsable, (peer) => transport.rttMs(peer))
  const working = workingPath(tunnel) === 'relayed' ? tunnel.relay : undefined
  return relaysToTry(relays, working, tunnel.relayTurn).slice(0, RELAYS_MAX)
}

/**
 * Finds a relay to which this host has a direct tunnel. It tries the next relay after a refusal, but not after a
 * timeout: if UDP is blocked, every relay would create its devices in vain.
 */
function* findRelay(
  host: RoundHost,
  tunnel: OpenTunnel,
  round: Round,
  relays: readonly PeerId[],
): Routine<Relayed> {
  for (const relay of relays) {
    if (tunnel.current !== round) break
    tunnel.relayTurn++
    round.relay = relay
    const leg = host.open(relay)
    // The probe also shows the relay a new address of this host.
    const hasEchoed = recheck(leg, host.clock.nowMs())
    host.step(leg)
    const isDirect = (): boolean => hasEchoed() && leg.path === 'direct'
    const hasAnswered = yield* poll(RELAY_MS, () => isDirect() || leg.failure !== undefined)
    if (!hasAnswered) break
    if (!isDirect()) continue
    const seen = yield* attempt(ask(host, relay, { kind: 'where' }, tunnelSeen))
    return { relay, ...(seen.ok && seen.value) }
  }
  return {}
}

/**
 * Returns whether another peer's tunnel already uses this key. WireGuard identifies hosts by their keys, so a peer that
 * claimed another peer's key would take over that tunnel.
 */
const isTaken = (host: RoundHost, peer: PeerId, key: string): boolean =>
  host.tunnels.values().some((each) => each.key === key && each.peer !== peer)

const busy = (peer: PeerId): Failure => ({ code: 'PEER_BUSY', peer, what: 'tunnel' })
