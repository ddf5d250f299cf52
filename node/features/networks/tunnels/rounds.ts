/**
 * One round of offer and answer, at both ends (protocols/tunnel/messages.ts). The first has no relay, so that the first packet does not
 * wait for one. A tunnel has one round at a time: two WireGuard handshakes that cross both fail.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import { answerOf, type Codec } from '../../../../protocols/codec.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import type { Transport } from '../../../../protocols/transport.ts'
import {
  type Offer,
  PACKETS,
  PROTOCOL,
  type Terms,
  type TunnelAsk,
  tunnelAsk,
  tunnelFrame,
  type TunnelPath,
  tunnelSeen,
  tunnelTerms,
} from '../../../../protocols/tunnel/messages.ts'
import type { Tasks } from '../../../base/tasks.ts'
import type { OwnEnd } from '../../../drivers/network/tunnel-devices.ts'
import type { MeshState } from '../../../state/mesh.ts'
import { hostsOf, relaysOf, relaysToTry } from './candidates.ts'
import type { PacketWindow } from './packet-window.ts'
import { agree, endRound, isBetter, PROBE_MS, recheck, type Tunnel, workingPath } from './path-rules.ts'

/** For a tunnel to a relay, which may have to make its devices first. */
const RELAY_MS = 5_000
const ASK_MS = 2 * RELAY_MS
/** Hosts that one round asks to relay. Those without the programs refuse at once. */
const RELAYS_MAX = 16

type Round = { isOffered?: boolean; relay?: PeerId }
export type OpenTunnel = Tunnel & {
  readonly window: PacketWindow
  udpBytes: number
  /** The round in progress. */
  current?: Round | undefined
}

export type RoundHost = {
  readonly clock: Clock
  readonly transport: Transport
  readonly tasks: Tasks
  readonly tunnels: ReadonlyMap<PeerId, OpenTunnel>
  peers(): MeshState['peers']
  reaches(peer: PeerId): boolean
  open(peer: PeerId): OpenTunnel
  isRelay(peer: PeerId): boolean
  apply(done: Done<OwnEnd | undefined>): void
  probe(peer: PeerId, path: TunnelPath): void
  /** Does what is due. */
  step(tunnel: OpenTunnel): void
}

type Relayed = Pick<Terms, 'relay' | 'seen'>

export function offer(host: RoundHost, tunnel: OpenTunnel): void {
  const { peer } = tunnel
  const round: Round = (tunnel.current = {})
  const end = (failure?: Failure): void => {
    Object.assign(tunnel, { current: undefined, failure })
    endRound(tunnel, host.clock.nowMs(), host.transport.rttMs(peer) ?? 0, failure ? 'failed' : 'asked')
    host.step(tunnel)
    if (failure === undefined) host.transport.send(peer, PACKETS, tunnelFrame.encode({ kind: 'knock' }))
  }
  const then =
    <T>(next: (value: T) => void): Done<T | undefined> =>
    (outcome) => {
      if (tunnel.current !== round) return
      if (outcome.ok && outcome.value !== undefined) next(outcome.value)
      else end(outcome.ok ? busy(peer) : outcome.failure)
    }
  const answered = (terms: Terms): void => {
    if (isTaken(host, peer, terms.key) || (terms.relay ?? round.relay) !== round.relay) return end(busy(peer))
    setUp(
      host,
      tunnel,
      terms,
      then(() => end()),
    )
  }
  const send = (own: OwnEnd, relayed: Relayed): void => {
    if (tunnel.current !== round) return
    round.isOffered = true
    const path = workingPath(tunnel)
    const terms = { ...own, ...relayed, ...(path && { path }), carries: tunnel.isWanted || tunnel.carries }
    const needsRelay = host.isRelay(peer)
    host.transport.prepare(peer, PACKETS)
    ask(host, peer, { kind: 'offer', ...terms, round: tunnel.round, needsRelay }, tunnelTerms, then(answered))
  }
  host.apply(
    then((own) => findRelay(host, tunnel, round, relaysFor(host, tunnel), (found) => send(own, found))),
  )
}

export function answer(host: RoundHost, tunnel: OpenTunnel, offered: Offer, done: Done<Terms>): void {
  const { peer } = tunnel
  const { self } = host.transport
  // Of two offers that cross, that of the lower id goes on.
  if ((tunnel.current?.isOffered === true && self < peer) || isTaken(host, peer, offered.key))
    return done(failed(busy(self)))
  const round: Round = (tunnel.current = {})
  const relays = Object.keys(host.peers()).filter((id) => id === offered.relay && id !== self && id !== peer)
  host.transport.prepare(peer, PACKETS)
  findRelay(host, tunnel, round, relays, (relayed) =>
    pathToKeep(host, tunnel, offered, (path) => {
      if (tunnel.current !== round) return done(failed(busy(self)))
      const { key, port, seen, carries } = offered
      const agreed = { carries, ...(path && { path }), ...(relayed.relay && { relay: relayed.relay }) }
      tunnel.round = offered.round
      setUp(host, tunnel, { ...agreed, key, port, ...(seen && { seen }) }, (own) => {
        if (tunnel.current === round) Object.assign(tunnel, { current: undefined, failure: undefined })
        endRound(tunnel, host.clock.nowMs(), host.transport.rttMs(peer) ?? 0, 'answered')
        if (!own.ok) return done(own)
        done(own.value === undefined ? failed(busy(self)) : ok({ ...agreed, ...relayed, ...own.value }))
      })
    }),
  )
}

export function ask<T>(
  host: RoundHost,
  peer: PeerId,
  question: TunnelAsk,
  kind: Codec<T>,
  done: Done<T>,
): void {
  const answered: Done<Uint8Array> = (outcome) => done(answerOf(kind, outcome))
  host.transport.request(peer, PROTOCOL, tunnelAsk.encode(question), ASK_MS, host.tasks.guard(answered))
}

function setUp(host: RoundHost, tunnel: OpenTunnel, terms: Terms, done: Done<OwnEnd | undefined>): void {
  const { peer } = tunnel
  agree(tunnel, terms, hostsOf(host.peers()[peer]?.addresses ?? [], host.transport.hostOf?.(peer)))
  host.apply(done)
}

/** An offer may have waited through a cut, after which the path has come back by itself. */
function pathToKeep(
  host: RoundHost,
  tunnel: Tunnel,
  offered: Offer,
  done: (path?: TunnelPath) => void,
): void {
  if (offered.key !== tunnel.key) return done()
  if (tunnel.path === undefined || !isBetter(tunnel.path, offered.path)) return done(offered.path)
  const before = tunnel.echoedMs
  host.probe(tunnel.peer, tunnel.path)
  host.tasks.until(
    PROBE_MS + Math.min(tunnel.rttMs ?? 0, PROBE_MS),
    () => tunnel.echoedMs > before,
    (hasEchoed) => done(hasEchoed ? tunnel.path : offered.path),
  )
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

/** Goes on after a refusal, but not after silence: where UDP is blocked, every relay would make its devices in vain. */
function findRelay(
  host: RoundHost,
  tunnel: OpenTunnel,
  round: Round,
  [relay, ...others]: readonly PeerId[],
  done: (found: Relayed) => void,
): void {
  if (relay === undefined || tunnel.current !== round) return done({})
  tunnel.relayTurn++
  round.relay = relay
  const leg = host.open(relay)
  // The probe also shows the relay a new address of this host.
  const hasEchoed = recheck(leg, host.clock.nowMs())
  host.step(leg)
  const isDirect = (): boolean => hasEchoed() && leg.path === 'direct'
  host.tasks.until(
    RELAY_MS,
    () => isDirect() || leg.failure !== undefined,
    (hasEnded) => {
      if (!isDirect()) return findRelay(host, tunnel, round, hasEnded ? others : [], done)
      ask(host, relay, { kind: 'where' }, tunnelSeen, (seen) => done({ relay, ...(seen.ok && seen.value) }))
    },
  )
}

/** WireGuard knows hosts by their keys, so a peer that named another's key would take over that tunnel. */
const isTaken = (host: RoundHost, peer: PeerId, key: string): boolean =>
  host.tunnels.values().some((each) => each.key === key && each.peer !== peer)

const busy = (peer: PeerId): Failure => ({ code: 'PEER_BUSY', peer, what: 'tunnel' })
