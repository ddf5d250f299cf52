/**
 * One probe of one peer:
 *
 *   direct ──PING_MS without an answer──▶ indirect ──▶ reached | failed | unclear
 *      └──────────── ack ────────────────────┴─────────▲
 *
 * `unclear` is no evidence against the target, because no peer that tried had a path to it.
 */
import type { PeerId } from '../ids.ts'
import { PING_MS, PROBE_SPAN_MS } from '../limits.ts'

export type Probe = {
  readonly target: PeerId
  readonly seq: number
  phase: 'direct' | 'indirect'
  directUntilMs: number
  untilMs: number
  /** Whether this peer had a path to the target itself. */
  readonly tried: boolean
  /** The peers that were asked to ping the target, and their results. */
  readonly relays: Map<PeerId, 'asked' | 'tried' | 'no way'>
}

/** The meaning of an unanswered probe for the target, and for this peer's own health. */
export type Verdict = { readonly outcome: 'failed' | 'unclear'; readonly health: number }

/**
 * Starts a probe. `stretch` multiplies its timeouts, and is the local health plus one, so that a slow peer waits
 * longer.
 */
export function newProbe(at: {
  target: PeerId
  seq: number
  nowMs: number
  stretch: number
  connected: boolean
  tried: boolean
}): Probe {
  const { target, seq, nowMs, stretch, connected, tried } = at
  return {
    target,
    seq,
    phase: connected ? 'direct' : 'indirect',
    directUntilMs: nowMs + PING_MS * stretch,
    untilMs: nowMs + PROBE_SPAN_MS * stretch,
    tried,
    relays: new Map(),
  }
}

export function handleNack(probe: Probe, from: PeerId, tried: boolean): void {
  if (probe.relays.get(from) === 'asked') probe.relays.set(from, tried ? 'tried' : 'no way')
}

/** Whether all peers that were asked for an indirect ping have answered with a nack, so that waiting is useless. */
export function settled({ phase, relays }: Probe): boolean {
  if (phase === 'direct' || relays.size === 0) return false
  for (const answer of relays.values()) if (answer === 'asked') return false
  return true
}

/** Whether `from` may answer this probe: the target, or a peer that was asked for an indirect ping. */
export const mayAnswer = (probe: Probe, from: PeerId): boolean =>
  from === probe.target || probe.relays.has(from)

/**
 * Judges a probe at its timeout. A healthy relay (a peer that was asked for an indirect ping) sends a nack before that;
 * a missing one means that this peer's own network or process is at fault. Without relays the failure counts against
 * this peer as well.
 */
export function judge(probe: Probe): Verdict {
  const answers = [...probe.relays.values()]
  const missing = answers.filter((answer) => answer === 'asked').length
  const tried = probe.tried || answers.includes('tried')
  const health = answers.length > 0 ? Math.min(1, missing) : Number(probe.tried)
  return { outcome: tried ? 'failed' : 'unclear', health }
}
