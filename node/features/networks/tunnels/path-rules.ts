/**
 * Decides which path one tunnel takes, and when it looks for a better one or closes.
 *
 *   no path ──an echo──▶ mesh ──an echo on a better path──▶ relayed ──▶ direct
 *      ▲                   └──────── PROBES_MAX probes without an echo ───┴──▶ down ──an echo──▶ that path
 *      └───────────────────────── a round of offer and answer ──────────────────┘
 *
 * Invariant: guests get only a path that has echoed, and a round leaves a working path alone. A path that is down stays
 * set up until the other peer answers, so the tunnel can recover even while the other host's peer is stopped.
 */
import type { Failure } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { backoffMs } from '../../../../protocols/tasks.ts'
import { PATHS, type TunnelParameters, type TunnelPath } from '../../../../protocols/tunnel/messages.ts'
import type { GuestBytes, TunnelPlan } from '../../../drivers/network/tunnel-devices.ts'

export const PROBE_MS = 500
/**
 * The number of unanswered probes after which a path is down. At 10 % loss each way, six probes in a row fail once in
 * 20,000 times.
 */
const PROBES_MAX = 6
/** The interval between probes while nothing suggests a fault. */
const WATCH_MS = 25_000
/**
 * The number of probes that each path better than a tunnel's current one gets after a round of negotiation between the
 * two hosts.
 */
const TRIALS = 3
/**
 * The backoff between negotiation rounds. A round needs a connection between the peers, so rounds become rare while
 * some path works.
 */
const ROUND_MS = { first: 1_000, downMax: 8_000, upMax: 300_000 }
/** The time after a tunnel's last packet during which this host tries to repair the tunnel if it is down. */
const REPAIR_MS = 30_000
/**
 * The time for which a tunnel's relay is kept after the switch to a direct path, because the other host may send
 * through the relay a little longer.
 */
const RELAY_KEPT_MS = 10_000
/** The idle time after which a tunnel is closed. Keeping it for this long costs about as many bytes as opening it again. */
export const IDLE_MS = 300_000

export type Tunnel = TunnelPlan & {
  /** Whether this host has or expects guest packets for the tunnel. */
  isWanted: boolean
  isUp: boolean
  upMs: number
  rttMs?: number
  echoedMs: number
  probeMs: number
  unanswered: number
  trials: number
  round: number
  roundMs: number
  /** The failure of the last round of negotiating a path for the tunnel. */
  failure?: Failure | undefined
  /**
   * The number of relays that have been tried for the tunnel, by which its next negotiation round rotates the list of
   * relays.
   */
  relayTurn: number
  usedMs: number
  closeMs: number
  guests: GuestBytes
}

export type Effect = { kind: 'probe'; path: TunnelPath } | { kind: 'apply' | 'offer' | 'close' }

export const newTunnel = (peer: PeerId, nowMs: number): Tunnel => ({
  peer,
  carries: false,
  sessions: { direct: 0, relayed: 0, mesh: 0 },
  isWanted: false,
  isUp: false,
  upMs: nowMs,
  echoedMs: -Infinity,
  probeMs: nowMs,
  unanswered: 0,
  trials: 0,
  round: 0,
  roundMs: nowMs,
  relayTurn: 0,
  usedMs: nowMs,
  closeMs: nowMs,
  guests: { sentBytes: 0, receivedBytes: 0 },
})

export const workingPath = (tunnel: Tunnel): TunnelPath | undefined => (tunnel.isUp ? tunnel.path : undefined)

const rank = (path: TunnelPath | undefined): number =>
  path === undefined ? PATHS.length : PATHS.indexOf(path)
export const isBetter = (one: TunnelPath | undefined, other: TunnelPath | undefined): boolean =>
  rank(one) < rank(other)

/**
 * Returns the effects that are due for a tunnel.
 * @param isHeld Whether a move needs the tunnel, or the other host is the relay of another tunnel.
 */
export function due(tunnel: Tunnel, nowMs: number, isHeld: boolean): Effect[] {
  if (isHeld) tunnel.usedMs = nowMs
  const idleMs = nowMs - tunnel.usedMs
  const isNeeded = isHeld || ((tunnel.isWanted || tunnel.carries) && idleMs < REPAIR_MS)
  const effects = nowMs >= tunnel.probeMs ? probes(tunnel, nowMs, isNeeded) : []
  const isDirect = workingPath(tunnel) === 'direct'
  if (isDirect && tunnel.relay !== undefined && nowMs - tunnel.upMs >= RELAY_KEPT_MS) {
    tunnel.relay = undefined
    effects.push({ kind: 'apply' })
  }
  if (idleMs >= IDLE_MS && nowMs >= tunnel.closeMs) {
    tunnel.closeMs = nowMs + IDLE_MS
    effects.push({ kind: 'close' })
  } else if (isNeeded && nowMs >= tunnel.roundMs && (!isDirect || (tunnel.isWanted && !tunnel.carries)))
    effects.push({ kind: 'offer' })
  return effects
}

function probes(tunnel: Tunnel, nowMs: number, isNeeded: boolean): Effect[] {
  if (tunnel.isUp && tunnel.unanswered >= PROBES_MAX)
    Object.assign(tunnel, { isUp: false, round: 0, roundMs: nowMs, relayTurn: 0 })
  const isTried = (path: TunnelPath): boolean => tunnel.trials > 0 && improves(tunnel, path)
  const paths = PATHS.filter((path) => path === tunnel.path || isTried(path))
  tunnel.trials = Math.max(0, tunnel.trials - 1)
  tunnel.unanswered++
  tunnel.probeMs = nowMs + (tunnel.isUp || isNeeded ? Math.max(PROBE_MS, tunnel.rttMs ?? 0) : WATCH_MS)
  return paths.map((path) => ({ kind: 'probe', path }))
}

/**
 * Returns whether a tunnel's path (direct, relayed or over the mesh) is set up, and better than the path that currently
 * works.
 */
export const improves = (tunnel: Tunnel, path: TunnelPath): boolean =>
  tunnel.key !== undefined &&
  { direct: true, relayed: tunnel.carries && tunnel.relay !== undefined, mesh: tunnel.carries }[path] &&
  isBetter(path, workingPath(tunnel))

export function echoed(tunnel: Tunnel, path: TunnelPath, rttMs: number, nowMs: number): Effect[] {
  if (improves(tunnel, path)) {
    Object.assign(tunnel, { path, isUp: true, upMs: nowMs, echoedMs: nowMs, unanswered: 0 })
    // The backoff is reset, because the network has changed and an even better path may work too.
    if (tunnel.roundMs > nowMs + 2 * ROUND_MS.downMax)
      Object.assign(tunnel, { round: 1, roundMs: nowMs + ROUND_MS.first })
    // The path is probed again to measure its round trip, because the first probe has waited for the handshake.
    return [{ kind: 'apply' }, { kind: 'probe', path }]
  }
  if (path !== tunnel.path) return []
  Object.assign(tunnel, { rttMs, echoedMs: nowMs, unanswered: 0 })
  if (tunnel.trials === 0) tunnel.probeMs = nowMs + WATCH_MS
  return []
}

/**
 * Makes a probe due at once, and also a negotiation round if the last round has failed.
 * @returns A function that tells whether a path has echoed since this call.
 */
export function recheck(tunnel: Tunnel, nowMs: number): () => boolean {
  if (tunnel.unanswered === 0) tunnel.probeMs = nowMs
  if (tunnel.failure !== undefined || (tunnel.round > 1 && !tunnel.isUp))
    Object.assign(tunnel, { failure: undefined, round: 0, roundMs: nowMs })
  return () => tunnel.isUp && tunnel.echoedMs >= nowMs
}

/**
 * Records the guests' byte counters. Sending without receiving is the first sign of a dead path, so it triggers a
 * probe.
 */
export function counted(tunnel: Tunnel, guests: GuestBytes, nowMs: number): void {
  const hasSent = guests.sentBytes !== tunnel.guests.sentBytes
  const hasReceived = guests.receivedBytes !== tunnel.guests.receivedBytes
  tunnel.guests = guests
  if (hasSent || hasReceived) tunnel.usedMs = nowMs
  if (hasSent && !hasReceived) tunnel.probeMs = Math.min(tunnel.probeMs, nowMs + PROBE_MS)
}

/**
 * Configures a tunnel with the other host's parameters from a negotiation round. `hosts` lists that host's addresses,
 * the likeliest first. WireGuard tries one endpoint at a time. Hole punching through two NATs works only if both hosts
 * use the address that the relay has seen, so both do that in odd rounds.
 */
export function agree(tunnel: Tunnel, terms: TunnelParameters, hosts: readonly string[]): void {
  const kept = terms.key === tunnel.key ? terms.path : undefined
  for (const path of PATHS) if (isBetter(path, kept)) tunnel.sessions[path]++
  if (isBetter(tunnel.path, kept))
    Object.assign(tunnel, { path: kept, isUp: kept !== undefined, unanswered: 0 })
  tunnel.key = terms.key
  tunnel.carries = terms.carries
  tunnel.relay = terms.relay ?? (isBetter(kept, 'mesh') ? tunnel.relay : undefined)
  tunnel.trials = 0
  if (kept === 'direct') return
  const host = hosts[(terms.seen === undefined ? tunnel.round : Math.floor(tunnel.round / 2)) % hosts.length]
  const own = host === undefined ? undefined : `${host}:${terms.port}`
  tunnel.endpoint = tunnel.round % 2 === 1 ? (terms.seen ?? own) : (own ?? terms.seen)
}

/**
 * Ends a negotiation round and schedules the next. The host that has answered waits longer, so that the same host
 * starts all rounds.
 */
export function endRound(
  tunnel: Tunnel,
  nowMs: number,
  rttMs: number,
  as: 'asked' | 'answered' | 'failed',
): void {
  const maxMs = tunnel.isUp && tunnel.carries ? ROUND_MS.upMax : ROUND_MS.downMax
  // A handshake and an echo take two round trips, and a relay may double them.
  const pauseMs = backoffMs(ROUND_MS.first, maxMs, tunnel.round++) + 4 * rttMs
  tunnel.roundMs = nowMs + pauseMs + (as === 'answered' ? ROUND_MS.downMax : 0)
  if (as !== 'answered') Object.assign(tunnel, { trials: TRIALS, probeMs: nowMs })
}
